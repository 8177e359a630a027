<!-- The UPS and the sensors of a host, the worst first. A management board can have hundreds, so its good ones are folded away. -->
<script lang="ts">
  import type { Host } from "../api/types";
  import { HEALTH_MARKS } from "../words/hosts";
  import Mark from "./Mark.svelte";
  import Scroll from "./Scroll.svelte";

  const { host }: { host: Host } = $props();
  const SOURCES: Record<string, string> = {
    ups: "UPS",
    ipmi: "Management board",
    raid: "Software RAID",
    memory: "Memory",
    multipath: "Multipath",
  };
  let showsAll = $state(false);
  const all = $derived(Object.keys(HEALTH_MARKS).flatMap((health) => (host.sensors ?? []).filter((one) => one.health === health)));
  const chief = $derived(all.filter((one) => one.source !== "ipmi" || one.health !== "good"));
  const shown = $derived(showsAll ? all : chief);
</script>

{#if shown.length}
  <h3>Sensors</h3>
  <Scroll label="Sensors of {host.name}">
    <table>
      <thead><tr><th>Sensor</th><th>Health</th><th>Reading</th><th>Source</th></tr></thead>
      <tbody>
        {#each shown as one, place (place)}
          <tr>
            <th scope="row">{one.name}</th>
            <td><Mark kind={HEALTH_MARKS[one.health]} size={14} /> {one.health}{one.why ? `: ${one.why}` : ""}</td>
            <td>{one.reading || "–"}</td>
            <td>{SOURCES[one.source] ?? one.source}</td>
          </tr>
        {/each}
      </tbody>
    </table>
  </Scroll>
{/if}
{#if chief.length < all.length}
  <p><button onclick={() => (showsAll = !showsAll)}>{showsAll ? "Hide" : "Show"} the good sensors of the management board</button></p>
{/if}

<style>
  h3 {
    margin: 16px 0 8px;
  }
</style>
