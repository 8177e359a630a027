// One line about a request: what came of it until now.
import type { Attempt } from "../api/attempt.svelte";
import type { Job } from "../api/types";
import { sentence } from "./amounts";
import type { Kind } from "./verdict";
import { jobWords } from "./work";

/** `names`: these keep their spelling at the beginning of a sentence. */
export function outcomeOf({ isBusy, problem, done }: Pick<Attempt, "isBusy" | "problem" | "done">, jobs: readonly Job[], names: readonly string[] = []): { kind: Kind | "off"; words: string } {
  if (problem) return { kind: "bad", words: [problem.message, problem.hint].flatMap((text) => (text ? [sentence(text, names)] : [])).join(" ") };
  if (!done) return { kind: "off", words: isBusy ? "asking the pool …" : "not asked yet" };
  const job = jobs.find((job) => job.number === done.job);
  return job ? jobWords(job) : { kind: "good", words: done.notes.map((note) => sentence(note, names)).join(" ") || "accepted" };
}
