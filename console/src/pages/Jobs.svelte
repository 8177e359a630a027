<!-- Work that people have asked for: how far it is, and what came of it. -->
<script lang="ts">
  import type { Job } from "../api/types";
  import { headingsOfCards } from "../cards";
  import { connection } from "../live/connection.svelte";
  import { Gradual } from "../live/gradual.svelte";
  import Filters from "../parts/Filters.svelte";
  import JobState from "../parts/JobState.svelte";
  import ObjectName from "../parts/ObjectName.svelte";
  import Older, { SHOWN_AT_ONCE } from "../parts/Older.svelte";
  import Scroll from "../parts/Scroll.svelte";
  import { router } from "../router.svelte";
  import { when } from "../words/amounts";
  import { matches } from "../words/matches";

  const store = connection.store;
  /** A pool remembers up to 2,000 jobs. */
  let shown = $state(SHOWN_AT_ONCE);
  const drawn = new Gradual(() => Math.min(shown, found.length));
  const STATES = { "": "All", "under-way": "Under way", failed: "Failed" };
  const is = (job: Job, state: string) => state === "" || job.state === state;
  const found = $derived(store.jobs.filter((job) => is(job, router.chosen("is")) && matches(`${job.object} ${job.what} ${job.by ?? ""}`, router.chosen("find"))));
</script>

<h1>Jobs</h1>
<Filters label="Which jobs" filters={Object.entries(STATES).map(([key, name]) => ({ key, name, number: store.jobs.filter((job) => is(job, key)).length }))} find="VM, person or word" />
<Scroll label="Jobs">
  <table class="cards" style={headingsOfCards(["", "About", "What", "", "Asked for by"])}>
    <thead><tr><th>Begun</th><th>About</th><th>What</th><th>Outcome</th><th>Asked for by</th></tr></thead>
    <tbody>
      {#each found.slice(0, drawn.rows) as job (job.number)}
        <tr>
          <td class="time">{when(job.begun, store.time)}</td>
          <td><ObjectName name={job.object} /></td>
          <td>{job.what}</td>
          <td><JobState {job} /></td>
          <td>{job.by ?? ""}</td>
        </tr>
      {:else}
        <tr><td colspan="5" class="empty">{store.jobs.length ? "No job matches." : "Nobody has asked for anything in the last seven days."}</td></tr>
      {/each}
    </tbody>
  </table>
</Scroll>
<Older all={found.length} bind:shown />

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
