import { expect, test } from "vitest";
import { afterTitle, causes } from "./alerts";

const down = { id: "down", object: "alpha" };
const simplex = { id: "simplex", object: "db01", consequence_of: "down" };
const failing = { id: "failing", object: "web01" };

test("a consequence is shown as its cause, also on the page of its VM", () => {
  expect(causes([down, simplex, failing])).toEqual([down, failing]);
  expect(causes([down, simplex, failing], "db01")).toEqual([down]);
  expect(causes([simplex], "db01")).toEqual([simplex]);
});

test("the title is not repeated", () => {
  expect(afterTitle({ title: "alpha is down", message: "alpha is down. db01 runs on beta" })).toBe("db01 runs on beta");
  expect(afterTitle({ title: "alpha has no KVM", message: "its VMs are slow" })).toBe("its VMs are slow");
});
