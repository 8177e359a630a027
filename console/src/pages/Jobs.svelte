<!-- Work that people have asked for: how far it is, and what came of it. -->
<script lang="ts">
  import { api, ask } from "../api/client";
  import type { Job } from "../api/types";
  import { connection } from "../live/connection.svelte";
  import { Gradual } from "../live/gradual.svelte";
  import Ask from "../parts/Ask.svelte";
  import Button from "../parts/Button.svelte";
  import Filters from "../parts/Filters.svelte";
  import Mark from "../parts/Mark.svelte";
  import ObjectName from "../parts/ObjectName.svelte";
  import Older, { SHOWN_AT_ONCE } from "../parts/Older.svelte";
  import Progress from "../parts/Progress.svelte";
  import Scroll from "../parts/Scroll.svelte";
  import { router } from "../router.svelte";
  import { session } from "../session.svelte";
  import { share, span, when } from "../words/amounts";
  import { matches } from "../words/matches";
  import { jobWords } from "../words/work";

  const store = connection.store;
  /** A pool remembers up to 2,000 jobs. */
  let shown = $state(SHOWN_AT_ONCE);
  const drawn = new Gradual(() => Math.min(shown, found.length));
  const part = ({ progress }: Job) => (progress ? share(progress.done_bytes, progress.total_bytes) : null);
  const STATES = { "": "All", "under-way": "Under way", failed: "Failed" };
  const is = (job: Job, state: string) => state === "" || job.state === state;
  const found = $derived(store.jobs.filter((job) => is(job, router.chosen("is")) && matches(`${job.object} ${job.what} ${job.by ?? ""}`, router.chosen("find"))));
  let cancelled = $state.raw<Job | null>(null);
  const cancel = (job: Job) => ({
    name: "Cancel the job",
    text: `${job.object}: ${job.what}. The job stops at its next safe point.`,
    command: `ev job-cancel ${job.number}`,
    act: () => ask(api().POST("/v1/jobs/{job}/cancel", { params: { path: { job: String(job.number) } } })),
  });
</script>

<h1>Jobs</h1>
<Filters label="Which jobs" filters={Object.entries(STATES).map(([key, name]) => ({ key, name, number: store.jobs.filter((job) => is(job, key)).length }))} find="VM, person or word" />
<Scroll label="Jobs">
  <table>
    <thead><tr><th>Begun</th><th>About</th><th>What</th><th>Outcome</th><th>Asked for by</th></tr></thead>
    <tbody>
      {#each found.slice(0, drawn.rows) as job (job.number)}
        <tr>
          <td class="time">{when(job.begun, store.time)}</td>
          <td><ObjectName name={job.object} /></td>
          <td>{job.what}</td>
          <td>
            {#if job.state === "under-way"}
              <Progress part={part(job)} label="{job.object}: {job.what}" />
              <small>{job.message}{job.progress?.left_s == null ? "" : `, ${span(job.progress.left_s)} left`}</small>
              {#if job.can_be_cancelled && !session.onlyLooks}<Button onclick={() => (cancelled = job)}>Cancel</Button>{/if}
            {:else}
              {@const outcome = jobWords(job)}
              <Mark kind={outcome.kind} /> {outcome.words}
            {/if}
          </td>
          <td>{job.by ?? ""}</td>
        </tr>
      {:else}
        <tr><td colspan="5" class="empty">{store.jobs.length ? "No job matches." : "Nobody has asked for anything in the last seven days."}</td></tr>
      {/each}
    </tbody>
  </table>
</Scroll>
<Older all={found.length} bind:shown />
{#if cancelled}
  <Ask title="Cancel job {cancelled.number}?" choices={[cancel(cancelled)]} close={() => (cancelled = null)} />
{/if}

<style>
  h1 {
    margin-bottom: 16px;
  }
  td {
    overflow-wrap: anywhere;
    min-width: 90px;
  }
  .time {
    white-space: nowrap;
  }
</style>
