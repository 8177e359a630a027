<!-- Shows a job where it was begun. While this place is out of sight, the panel of jobs shows the job instead. -->
<script lang="ts">
  import { untrack } from "svelte";
  import { begun } from "../live/begun.svelte";
  import { connection } from "../live/connection.svelte";
  import JobState from "./JobState.svelte";

  const { number }: { number: number } = $props();
  /** The person has seen an end that was in sight for this long. */
  const SEEN_MS = 2_000;
  const job = $derived(connection.store.jobs.find((job) => job.number === number));
  const isOver = $derived(job !== undefined && job.state !== "under-way");
  let isInSight = $state(true);

  function watch(element: HTMLElement): () => void {
    const observer = new IntersectionObserver((changes) => (isInSight = changes.at(-1)?.isIntersecting ?? false));
    observer.observe(element);
    return () => observer.disconnect();
  }
  $effect(() => {
    const shown = number;
    return isInSight ? untrack(() => begun.showInForm(shown)) : undefined;
  });
  $effect(() => (isInSight && isOver ? begun.dismissAfter(number, SEEN_MS) : undefined));
</script>

<div role="group" aria-label="Job {number}" aria-live="polite" {@attach watch}>
  <small>Job {number}{job ? `: ${job.what}` : ""}</small>
  {#if job}<JobState {job} />{:else}<p>The pool has not reported on this job.</p>{/if}
</div>

<style>
  div {
    width: 100%;
    margin-block: 4px;
    padding: 8px 12px;
    border: 1px solid var(--border);
    border-radius: 7px;
    background: var(--sunken);
  }
</style>
