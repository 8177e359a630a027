// One thing at a time that a person asks of the pool, and what the pool answered.
import { begun } from "../live/begun.svelte";
import { jobsOf } from "../words/jobs";
import { Refusal } from "./client";
import type { ApiError, Done } from "./types";

export class Attempt {
  isBusy = $state(false);
  problem = $state.raw<ApiError | null>(null);
  /** Set when the pool has accepted everything: what the person should know, and the job that continues. */
  done = $state.raw<Done | null>(null);
  /** The jobs that the answer names. */
  jobs = $state.raw<number[]>([]);

  /** Does `work`. The answer says whether the pool has accepted all of it. */
  async make(work: () => Promise<unknown>): Promise<boolean> {
    this.isBusy = true;
    this.problem = null;
    this.done = null;
    this.jobs = [];
    try {
      const answer = await work();
      this.done = doneOf(answer);
      this.jobs = jobsOf(answer);
      for (const job of this.jobs) begun.add(job);
      return true;
    } catch (error) {
      this.problem = error instanceof Refusal ? error.error : unexpected(error);
      return false;
    } finally {
      this.isBusy = false;
    }
  }
}

/** Most changes are answered with notes. */
function doneOf(answer: unknown): Done {
  return typeof answer === "object" && answer !== null && "notes" in answer ? (answer as Done) : { notes: [], job: null };
}

/** Such as a file that was changed after somebody has chosen it. Without a word, people would wait for an outcome. */
function unexpected(error: unknown): ApiError {
  reportError(error);
  return { error: "other", message: String(error), hint: "if a file was changed meanwhile, choose it again. Otherwise load this page again" };
}
