// One line about a request that has begun no job.
import type { Attempt } from "../api/attempt.svelte";
import { sentence } from "./amounts";
import type { Kind } from "./verdict";

/** `names`: these keep their spelling at the beginning of a sentence. */
export function outcomeOf({ isBusy, problem, done }: Pick<Attempt, "isBusy" | "problem" | "done">, names: readonly string[] = []): { kind: Kind | "off"; words: string } {
  if (problem) return { kind: "bad", words: [problem.message, problem.hint].flatMap((text) => (text ? [sentence(text, names)] : [])).join(" ") };
  if (!done) return { kind: "off", words: isBusy ? "asking the pool …" : "not asked yet" };
  return { kind: "good", words: done.notes.map((note) => sentence(note, names)).join(" ") || "accepted" };
}
