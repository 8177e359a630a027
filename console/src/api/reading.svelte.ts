// Asks the host how it reads a form, while the person types.
import { untrack } from "svelte";
import { Refusal } from "./client";

/** The host is asked when the person has paused for this time. */
const PAUSE_MS = 200;

export class Reading<Typed, Read> {
  /** The last good answer. It belongs to the present entries only if `isFresh`. */
  value = $state.raw<Read | null>(null);
  isFresh = $state(false);
  fault = $state("");

  /** `typed` returns `null` while there is nothing to ask. */
  constructor(typed: () => Typed | null, read: (typed: Typed) => Promise<Read>) {
    const key = $derived(JSON.stringify(typed()));
    $effect(() => {
      void key;
      const asked = untrack(typed);
      [this.isFresh, this.fault] = [false, ""];
      if (asked === null) return;
      let isOld = false;
      const timer = setTimeout(async () => {
        try {
          const value = await read(asked);
          if (!isOld) [this.value, this.isFresh] = [value, true];
        } catch (error) {
          if (!(error instanceof Refusal)) throw error;
          if (!isOld && ["invalid", "not-found"].includes(error.error.error)) this.fault = error.error.message;
        }
      }, PAUSE_MS);
      return () => {
        isOld = true;
        clearTimeout(timer);
      };
    });
  }
}
