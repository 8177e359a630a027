// Remembers the secrets of exported snapshots, so that their files can be saved after the dialog was closed or the page was loaded again.

const KEPT = "evenkeel.exports";

export interface BegunExport {
  /** Everybody who knows this key can read the exported file. */
  key: string;
  /** The other pool that has the job. Empty or absent: the pool that the page came from. */
  pool?: string;
  job: number | null;
}

function read(): Record<string, BegunExport> {
  return JSON.parse(sessionStorage.getItem(KEPT) ?? "{}") as Record<string, BegunExport>;
}

/** The last export of this snapshot that was begun here. */
export function exportOf(snapshot: string): BegunExport | null {
  return read()[snapshot] ?? null;
}

/** `null`: the job was not begun here. */
export function keyOfExport(pool: string, job: number): string | null {
  return Object.values(read()).find((begun) => (begun.pool ?? "") === pool && begun.job === job)?.key ?? null;
}

export function keepExport(snapshot: string, begun: BegunExport): void {
  sessionStorage.setItem(KEPT, JSON.stringify({ ...read(), [snapshot]: begun }));
}

/** The next person who uses this page must not get the files. */
export function forgetExports(): void {
  sessionStorage.removeItem(KEPT);
}
