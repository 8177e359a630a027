import { expect, test } from "vitest";
import { sortedByName } from "./order";

const sorted = (names: string[]) => sortedByName(names.map((name) => ({ name }))).map(({ name }) => name);

test("names are sorted by their letters and numbers, whatever their case and accents", () => {
  const names = ["7up", "Ärzte", "azur", "Büro", "web", "web-a", "web2", "Web10", "web10b", "Москва", "東京"];
  expect(sorted(names.toReversed())).toEqual(names);
});

test("names that differ only in their case keep one order", () => {
  expect(sorted(["db", "DB"])).toEqual(sorted(["DB", "db"]));
});
