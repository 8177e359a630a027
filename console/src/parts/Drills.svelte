<!-- Lists the reports of drills, and shows the drill that is under way. -->
<script lang="ts">
  import { api, ask } from "../api/client";
  import type { Drill } from "../api/types";
  import { connection } from "../live/connection.svelte";
  import { hindrance } from "../rights";
  import { capital, when } from "../words/amounts";
  import { drillMark } from "../words/drill";
  import Ask from "./Ask.svelte";
  import Button from "./Button.svelte";
  import DrillPlan from "./DrillPlan.svelte";
  import DrillReport from "./DrillReport.svelte";
  import List from "./List.svelte";
  import Mark from "./Mark.svelte";

  const store = connection.store;
  const jobs = $derived(store.jobs.filter((job) => job.kind === "drill"));
  const running = $derived(jobs.find((job) => job.state === "under-way"));
  const ended = $derived(Math.max(0, ...jobs.filter((job) => job.state !== "under-way").map((job) => job.number)));
  let open = $state.raw<"plan" | "cancel" | Drill | null>(null);
  const close = () => (open = null);
  const load = async () => (await ask(api().GET("/v1/drills"))).toReversed();
  const cancel = {
    name: "Stop the drill",
    text: "A VM that was taken over returns to its host first.",
    command: "ev drill --cancel",
    act: () => ask(api().DELETE("/v1/drill")),
  };
</script>

<h2>Drills</h2>
<p>A drill tests takeovers, backups, receivers, private links and the quorum server.</p>
<p>
  <Button off={hindrance("administrator")} onclick={() => (open = running ? "cancel" : "plan")}>
    {running ? "Cancel the drill" : "Plan a drill"}
  </Button>
  <span role="status">{running ? `${capital(running.message)} …` : ""}</span>
</p>
<List label="Drills" version={ended} {load} headings={["Drill", "Ended", "Result", ""]} empty="There was no drill yet.">
  {#snippet row(drill: Drill)}
    <tr>
      <th scope="row">{drill.number}</th>
      <td>{when(drill.ended, store.time)}</td>
      <td><Mark kind={drillMark(drill)} /> {capital(drill.summary)}</td>
      <td><Button off={hindrance("viewer")} onclick={() => (open = drill)}>Report</Button></td>
    </tr>
  {/snippet}
</List>
{#if open === "plan"}
  <DrillPlan {close} />
{:else if open === "cancel"}
  <Ask title="Cancel the drill" choices={[cancel]} {close} />
{:else if open}
  <DrillReport drill={open} {close} />
{/if}

<style>
  h2 {
    margin-top: 32px;
  }
  p {
    margin: 8px 0;
  }
</style>
