import { expect, test } from "vitest";
import { vm } from "../testing/objects";
import { backupWords, bootWords, missingBackups, recoveryMark, recoveryTally, worstFirst } from "./recovery";

const NOW = Date.parse("2026-03-10T12:00:00Z");
const proved = vm({
  name: "db",
  backup_state: "good",
  last_backup: "2026-03-10T07:00:00Z",
  boot_proof: "proved",
  last_proven_boot: "2026-03-07T12:00:00Z",
});
const unproved = vm({ name: "mail", backup_state: "good", last_backup: "2026-03-09T07:00:00Z", boot_proof: "never" });
const bare = vm({ name: "web", backup_state: "none", boot_proof: "never" });
const unknown = vm({ name: "shop", backup_state: "unknown", boot_proof: "unknown" });

test("only a good backup with a proven boot is green", () => {
  expect([proved, unproved, bare, unknown, { ...proved, last_backup: null, backup_state: "damaged" as const }].map(recoveryMark)).toEqual([
    "good",
    "part",
    "bad",
    "off",
    "bad",
  ]);
  expect(recoveryTally([proved, bare, bare]).map((part) => part.words)).toEqual([
    "2 have no good backup",
    "1 has a backup and a proven boot",
  ]);
  expect(worstFirst([proved, unproved, unknown, bare]).map((one) => one.name)).toEqual(["web", "shop", "mail", "db"]);
});

test("unknown is not never", () => {
  expect([bare, unknown].map((one) => backupWords(one, NOW))).toEqual(["No backup", "Backups unknown"]);
  expect([bare, unknown].map((one) => bootWords(one, NOW))).toEqual(["No drill has proved a boot", "Last proven boot unknown"]);
  expect(missingBackups([proved, bare, unknown])).toBe("web has no good backup. shop has no known backup yet.");
  expect(missingBackups([proved, unproved])).toBe("");
});
