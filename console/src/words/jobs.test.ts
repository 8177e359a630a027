import { expect, test } from "vitest";
import type { Job } from "../api/types";
import { vm } from "../testing/objects";
import { howFar, jobsOf, resultLinks } from "./jobs";

test("each form of an answer gives its jobs", () => {
  const answers = [{ notes: [], job: 7 }, { jobs: [3, null, 4] }, { job: null }, undefined, null, [1], "text"];
  expect(answers.map(jobsOf)).toEqual([[7], [3, 4], [], [], [], [], []]);
});

test("progress has the time that is left only if the pool knows it", () => {
  const progress = { done_bytes: 100 * 2 ** 20, total_bytes: 400 * 2 ** 20, left_s: null };
  expect(howFar({ progress })).toBe("100 MiB of 400 MiB");
  expect(howFar({ progress: { ...progress, left_s: 30 } })).toBe("100 MiB of 400 MiB, 30 s left");
  expect(howFar({ progress: null })).toBe("");
});

test("a job links only to results that exist", () => {
  const vms = [vm({ uuid: "1" }), vm({ name: "copy", uuid: "2", power: "off" })];
  const links = (job: object) => resultLinks({ number: 9, state: "done", vm: "1", ...job } as Job, vms).map((link) => link.address);
  expect(links({ kind: "clone-snapshot", result: { new_vm: "copy" } })).toEqual(["#/vms/copy", "#/vms/copy?do=start"]);
  expect(links({ kind: "clone-snapshot", result: { new_vm: "deleted" } })).toEqual([]);
  expect(links({ kind: "backup" })).toEqual(["#/vms/till/backups"]);
  expect(links({ kind: "backup", state: "failed" })).toEqual([]);
  expect(links({ kind: "revert-to-snapshot", vm: "2" })).toEqual(["#/vms/copy?do=start"]);
  expect(links({ kind: "revert-to-snapshot" })).toEqual([]);
  expect(links({ kind: "drill", state: "failed", result: { has_report: true } })).toEqual(["#/backups/drills?report=9"]);
});
