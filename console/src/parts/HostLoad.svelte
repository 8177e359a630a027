<!-- The charts, the drives and the sensors of one host, which the person chooses. -->
<script lang="ts">
  import { api, ask } from "../api/client";
  import type { HostHistory } from "../api/types";
  import { connection } from "../live/connection.svelte";
  import { Gradual } from "../live/gradual.svelte";
  import { RANGES } from "../live/samples";
  import { chartsOf } from "../words/hosts";
  import Chart from "./Chart.svelte";
  import Drives from "./Drives.svelte";
  import Sensors from "./Sensors.svelte";

  /** `first` names the host that is shown until the person chooses another one. */
  const { first }: { first: string } = $props();
  /** The history is loaded again after each step, and no step is shorter than this. */
  const STEP_S_MIN = 3;
  /** With longer steps, the history is loaded again after this time. */
  const PAUSE_S_MAX = 60;

  const store = connection.store;
  let chosen = $derived(first);
  let range = $state.raw<(typeof RANGES)[number]>(RANGES[0]);
  let history = $state.raw<HostHistory>();
  let hasFailed = $state(false);
  const host = $derived(store.hosts.find((one) => one.name === chosen) ?? store.hosts[0]);
  const name = $derived(host?.name);
  const charts = $derived(history && host ? chartsOf(history, host.memory_mib) : []);
  const drawn = new Gradual(() => charts.length, 2);

  $effect(() => {
    if (!name) return;
    const params = { path: { host: name }, query: { last_s: range.last_s, step_s: Math.max(range.step_s, STEP_S_MIN) } };
    let isOver = false;
    let timer: ReturnType<typeof setTimeout>;
    const load = async () => {
      const answer = await ask(api().GET("/v1/hosts/{host}/history", { params })).catch(() => undefined);
      if (isOver) return;
      history = answer;
      hasFailed = !answer;
      timer = setTimeout(() => void load(), Math.min(params.query.step_s, PAUSE_S_MAX) * 1000);
    };
    history = undefined;
    void load();
    return () => {
      isOver = true;
      clearTimeout(timer);
    };
  });
</script>

{#if host}
  <section>
    <div class="head">
      <h2>Load and hardware</h2>
      <div class="choice" role="group" aria-label="Shown machine">
        {#each store.hosts as one (one.id)}
          <button aria-pressed={one.name === name} onclick={() => (chosen = one.name)}>{one.name}</button>
        {/each}
      </div>
      <div class="choice" role="group" aria-label="Time that the charts show">
        {#each RANGES as one (one.name)}
          <button aria-pressed={range === one} onclick={() => (range = one)}>{one.name}</button>
        {/each}
      </div>
    </div>
    <div class="charts">
      {#each charts.slice(0, drawn.rows) as chart (chart.title)}<Chart {...chart} />{/each}
      {#if hasFailed}<p class="quiet">The charts could not be loaded. The page will try again.</p>{/if}
    </div>
    <Drives {host} />
    <Sensors {host} />
  </section>
{/if}

<style>
  section {
    margin: 24px 0 16px;
  }
  .head {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 10px;
  }
  h2 {
    margin: 0 auto 0 0;
  }
  .choice {
    flex-wrap: wrap;
  }
  .charts {
    display: grid;
    grid-template-columns: repeat(auto-fill, minmax(260px, 1fr));
    gap: 16px;
    min-height: 190px;
    margin: 12px 0 16px;
  }
</style>
