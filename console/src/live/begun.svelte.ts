// The jobs that the person has begun in this page, until the person has seen their end.
import { SvelteSet } from "svelte/reactivity";

class Begun {
  readonly #unread = new SvelteSet<number>();
  readonly #inSight = new SvelteSet<number>();

  add(job: number): void {
    this.#unread.add(job);
  }

  /** Whether the panel of jobs must show it, because its form is closed or out of sight. */
  needsPanel(job: number): boolean {
    return this.#unread.has(job) && !this.#inSight.has(job);
  }

  /** A form shows the job, until the returned function is called. */
  showInForm(job: number): () => void {
    this.#inSight.add(job);
    return () => this.#inSight.delete(job);
  }

  dismiss(job: number): void {
    this.#unread.delete(job);
  }

  /** The returned function takes that back. */
  dismissAfter(job: number, ms: number): () => void {
    const timer = setTimeout(() => this.dismiss(job), ms);
    return () => clearTimeout(timer);
  }

  /** Another pool has other jobs with the same numbers. */
  forget(): void {
    this.#unread.clear();
  }
}

export const begun = new Begun();
