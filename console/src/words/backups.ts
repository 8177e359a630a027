// Words for backups.
import type { BackupTarget, DeletedBackup, Job } from "../api/types";
import { size, span, when } from "./amounts";

/** `Backed up 5 h ago`. A time in the future shows that a clock is wrong. */
export function backedUp(taken: string, now: number): string {
  const seconds = (now - Date.parse(taken)) / 1000;
  return `Backed up ${seconds < 0 ? when(taken, now) : `${span(seconds)} ago`}`;
}

/** A number that changes when a job about backups ends. */
export function backupsVersion(jobs: readonly Job[]): number {
  const ended = jobs.filter((job) => job.kind.startsWith("backup") && job.state !== "under-way");
  return ended.reduce((sum, job) => sum + job.number, 0);
}

/** How a backup came to be deleted. */
export function deletedBy({ because }: Pick<DeletedBackup, "because">): string {
  if (because === "no-fresh-password") return "without a fresh password";
  return because === "shorter-retention" ? "after a change of its schedule" : "";
}

/** How long its target still has a deleted backup. */
export function keptFor({ left_s }: Pick<DeletedBackup, "left_s">): string {
  if (left_s == null) return "Until the server removes it";
  return left_s === 0 ? "Until the VM has a good backup" : `For ${span(left_s)}`;
}

/** `12 GiB of 100 GiB`. Most servers do not say how much room they have. */
export function room({ free_bytes, total_bytes }: Pick<BackupTarget, "free_bytes" | "total_bytes">): string {
  return free_bytes == null || total_bytes == null ? "Unknown" : `${size(free_bytes)} of ${size(total_bytes)}`;
}
