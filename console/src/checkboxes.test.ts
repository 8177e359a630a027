import { expect, test } from "vitest";
import { afterTick } from "./checkboxes";

test("chosen values keep the order of their checkboxes, and need one", () => {
  expect(afterTick(["db", "web", "mail"], ["mail", "gone"], "db", true)).toEqual(["db", "mail"]);
  expect(afterTick(["db", "web", "mail"], ["db", "mail"], "db", false)).toEqual(["mail"]);
});
