import { expect, test } from "vitest";
import type { ApiError } from "../api/types";
import { outcomeOf } from "./outcome";

test("the line of a VM has its notes, or the reason of a refusal", () => {
  const nothing = { isBusy: false, problem: null, done: null };
  const say = (...from: Parameters<typeof outcomeOf>) => Object.values(outcomeOf(...from)).join(": ");
  expect(say(nothing)).toBe("off: not asked yet");
  expect(say({ ...nothing, isBusy: true })).toBe("off: asking the pool …");
  const problem = { message: "there is no second host", hint: "ev host-list" } as ApiError;
  expect(say({ ...nothing, problem })).toBe("bad: There is no second host. ev host-list.");
  const done = { notes: [], job: null };
  expect(say({ ...nothing, done })).toBe("good: accepted");
  expect(say({ ...nothing, done: { notes: ["it is at level 2 already"], job: null } })).toBe("good: It is at level 2 already.");
});
