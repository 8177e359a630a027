import { expect, test } from "vitest";
import { csv } from "./csv";

test("each text stays one field, and none becomes a formula", () => {
  expect(csv([["Time", "About"], ['the "till", again', "=1+2"]])).toBe('Time,About\r\n"the ""till"", again",\'=1+2\r\n');
});

test("no formula begins after a semicolon", () => {
  expect(csv([["a;=1+1", "first; second"]])).toBe("a;'=1+1,first; second\r\n");
});
