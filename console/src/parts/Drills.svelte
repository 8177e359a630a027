<!-- Lists the reports of drills, and shows the drill that is under way. -->
<script lang="ts">
  import { api, ask } from "../api/client";
  import type { Drill } from "../api/types";
  import { connection } from "../live/connection.svelte";
  import { hindrance } from "../rights";
  import { router } from "../router.svelte";
  import { capital, when } from "../words/amounts";
  import { drillMark } from "../words/drill";
  import Button from "./Button.svelte";
  import DrillPlan from "./DrillPlan.svelte";
  import DrillReport from "./DrillReport.svelte";
  import JobHere from "./JobHere.svelte";
  import List from "./List.svelte";
  import Mark from "./Mark.svelte";

  const store = connection.store;
  const jobs = $derived(store.jobs.filter((job) => job.kind === "drill"));
  const running = $derived(jobs.find((job) => job.state === "under-way"));
  const ended = $derived(Math.max(0, ...jobs.filter((job) => job.state !== "under-way").map((job) => job.number)));
  /** A drill that ends without a report is in no row. */
  const unlisted = $derived(jobs[0]?.result?.has_report ? undefined : jobs[0]);
  let isPlanning = $state(false);
  let drills = $state.raw<Drill[]>([]);
  /** The address names the report, so that its job can link to it. */
  const reported = $derived(drills.find((drill) => String(drill.number) === router.chosen("report")));
  const load = async () => (drills = (await ask(api().GET("/v1/drills"))).toReversed());
</script>

<p>A drill tests takeovers, backups, copies from other sites, receivers, private links and the quorum server.</p>
<p>
  <Button off={hindrance("administrator") || (running ? "A drill is under way." : "")} onclick={() => (isPlanning = true)}>
    Plan a drill
  </Button>
</p>
{#if unlisted}<JobHere number={unlisted.number} />{/if}
<List label="Drills" version={ended} {load} headings={["Drill", "Ended", "Result", ""]} empty="There was no drill yet.">
  {#snippet row(drill: Drill)}
    <tr>
      <th scope="row">{drill.number}</th>
      <td>{when(drill.ended, store.time)}</td>
      <td><Mark kind={drillMark(drill)} /> {capital(drill.summary)}</td>
      <td><Button off={hindrance("viewer")} onclick={() => router.choose({ report: String(drill.number) })}>Report</Button></td>
    </tr>
  {/snippet}
</List>
{#if isPlanning}
  <DrillPlan close={() => (isPlanning = false)} />
{:else if reported}
  {#key reported.number}<DrillReport drill={reported} close={() => router.choose({ report: "" })} />{/key}
{/if}
