import { expect, test } from "vitest";
import source from "../../../crates/ev-core/src/pool/events/alert_kind.rs?raw";
import { cure } from "./cure";

/** What a person has to do at the machine itself. The pool's hosts can't say the first one at all. */
const WITHOUT = ["hosts-silent", "disks-put-aside"];
const details = { hosts: ["beta"], host_name: "beta", left: "nothing", outcome: { different_bytes: 8, repaired_bytes: 0 } };

test("each kind of alert leads to its cure, except those that are cured outside of the console", () => {
  const variants = source.match(/pub enum AlertKind \{(.*?)\n\}/s)?.[1] ?? "";
  const kinds = [...variants.matchAll(/^ {4}([A-Z]\w+)/gm)].map(([, name = ""]) => name.replace(/(?!^)[A-Z]/g, "-$&").toLowerCase());
  expect(kinds).toContain("host-down");
  expect(kinds.filter((kind) => !cure({ kind, object: "db01", details }))).toEqual(WITHOUT);
});

test("a cure depends on what is wrong, and not only on the kind of alert", () => {
  const of = (kind: string, more: object) => cure({ kind, object: "db01", details: { ...details, ...more } })?.address;
  expect(of("replicas-differ", {})).toBe("#/vms/db01/hardware?do=repair");
  expect(of("replicas-differ", { outcome: { different_bytes: 8, repaired_bytes: 8 } })).toBe("#/vms/db01/hardware?do=compare");
  expect(of("hosts-left-behind", { left: "newest-state" })).toBe("#/vms/db01/protect");
  expect(of("no-redundancy", {})).toBe("#/hosts/beta");
  expect(of("disks-out-of-reach", { hosts: [] })).toBe("#/vms/db01");
  expect(of("storage-low", { snapshots: [{ vm: "web01", name: "old", mib: 9 }] })).toBe("#/vms/web01/snapshots");
});
