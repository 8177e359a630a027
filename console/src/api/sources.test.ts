import { expect, test } from "vitest";
import { fieldsOf, settingsOf } from "./sources";

const old = {
  ...fieldsOf().keep,
  name: "office",
  addresses: ["192.0.2.1:7411"],
  choice: { vms: ["db"], all: false, label: null },
  every_s: 5,
  limit_bytes_per_s: 2_097_152,
  networks: { plant: "vm" },
  keeps: "",
  trouble: null,
  from_backups: null,
};

test("an unchanged form keeps each value, and needs no answer of the other site", () => {
  const same = { addresses: [], token: null, choice: null, networks: {}, from_backups: null, every_s: 5, limit_bytes_per_s: 2_097_152 };
  expect(settingsOf(fieldsOf(old), old)).toEqual({ ...same, ...fieldsOf().keep });
});

test("lists work as people type them, and a removed mapping ends", () => {
  const typed = { ...fieldsOf(old), vms: " label = shop ", networks: "a = b; c=d,", mbit: null };
  expect(settingsOf(typed, old)).toMatchObject({
    choice: { label: "shop" },
    networks: { plant: "plant", a: "b", c: "d" },
    limit_bytes_per_s: 0,
  });
});
