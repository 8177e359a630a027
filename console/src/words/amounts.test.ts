import { expect, test } from "vitest";
import { clock, count, list, sentence, size, span, tick, when } from "./amounts";

test("amounts have at most three digits and the unit that people expect", () => {
  expect([0, 999, 1000, 60 * 1024 ** 3, 1023 * 1024 ** 2].map(size)).toEqual(["0 bytes", "999 bytes", "0.977 KiB", "60 GiB", "0.999 GiB"]);
  expect([0.4, 99, 100, 7200, 90_000, 41 * 86_400].map(span)).toEqual(["0 s", "99 s", "2 min", "2 h", "25 h", "41 days"]);
  expect([count(1, "VM"), count(0, "VM")]).toEqual(["1 VM", "0 VMs"]);
  expect([[], ["a"], ["a", "b"], ["a", "b", "c"]].map(list)).toEqual(["", "a", "a and b", "a, b and c"]);
});

test("a time says its day only if that is not today", () => {
  const now = new Date(2026, 11, 24, 18, 0).getTime();
  const at = (...parts: [number, number, number]) => when(new Date(...parts, 9, 5).getTime(), now);
  expect([at(2026, 11, 24), at(2026, 11, 3), at(2025, 11, 3)]).toEqual(["09:05", "3 Dec, 09:05", "3 Dec 2025"]);
  expect([3_600_000, 86_400_000].map((apart) => tick(now, apart))).toEqual(["18:00", "24 Dec"]);
});

test("a message of the pool becomes a sentence, and a command stays as it can be typed", () => {
  expect(["the VM is off", "is it off?", "ev vm-start db01"].map((text) => sentence(text))).toEqual(["The VM is off.", "Is it off?", "ev vm-start db01."]);
});

test("the clock has 24 hours, and two digits in each part", () => {
  expect([new Date(2026, 0, 1, 0, 5, 9), new Date(2026, 0, 1, 23, 59, 0)].map((time) => clock(time.getTime()))).toEqual(["00:05:09", "23:59:00"]);
});

test("a name at the beginning of a sentence keeps its spelling", () => {
  expect(["h1 is down", "till: it is off", "tills are off"].map((text) => sentence(text, ["h1", "till"]))).toEqual(["h1 is down.", "till: it is off.", "Tills are off."]);
});
