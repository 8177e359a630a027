<!-- Shows what a drill expected and what happened, and saves its page. -->
<script lang="ts">
  import { onMount } from "svelte";
  import { act } from "../api/act.svelte";
  import { Attempt } from "../api/attempt.svelte";
  import { api, ask } from "../api/client";
  import type { Drill, ReportedDrill } from "../api/types";
  import { save } from "../save";
  import { capital } from "../words/amounts";
  import { drillMark, vmLines, vmMark } from "../words/drill";
  import Dialog from "./Dialog.svelte";
  import Mark from "./Mark.svelte";
  import Problem from "./Problem.svelte";

  const { drill, close }: { drill: Drill; close: () => void } = $props();
  const MARKS = { kept: "good", broken: "bad", unproven: "part", skipped: "off" } as const;
  const params = $derived({ path: { drill: String(drill.number) } });
  let report = $state.raw<ReportedDrill | null>(null);
  const attempt = new Attempt();

  onMount(() => void attempt.make(async () => (report = await act(() => ask(api().GET("/v1/drills/{drill}", { params }))))));
  async function savePage() {
    const name = `drill-${drill.number}.html`;
    const { html } = await act(() => ask(api().GET("/v1/drills/{drill}/page", { params })));
    save(name, "text/html", html);
  }
</script>

<Dialog help="drill#the-report" title="Drill {drill.number}" {close}>
  <p><Mark kind={drillMark(drill)} /> <b>{capital(drill.summary)}</b></p>
  <p><button class="button first" onclick={() => void attempt.make(savePage)}>Save the page for printing</button></p>
  <p>
    <small>
      {report?.is_abridged ? "Only administrators get the guests’ screens and the complete page. Its" : "Its"} SHA-256: {drill.sha256}
    </small>
  </p>
  {#if attempt.problem}<Problem problem={attempt.problem} />{/if}
  {#if report}
    {#each report.vms as vm (vm.uuid)}
      <h3><Mark kind={vmMark(vm)} /> {vm.name}{vm.level == null ? "" : ` (Level ${vm.level})`}: {vm.proved ? "proved" : "not proved"}</h3>
      <dl>
        {#each vmLines(vm, report.ended) as [name, text] (name)}<dt class="quiet">{name}</dt>
          <dd>{text}</dd>{/each}
      </dl>
    {/each}
    {#each report.findings as one (one)}
      <h3><Mark kind={MARKS[one.verdict]} /> {capital(one.promise)}: {one.verdict}</h3>
      <p><span class="quiet">Expected: {one.expected}</span><br />Happened: {one.happened}</p>
      {#if one.screen}<img alt="The screen after the {one.promise}" src="data:image/png;base64,{one.screen}" />{/if}
      {#if one.serial}<details>
          <summary>The end of the serial output</summary>
          <pre>{one.serial}</pre>
        </details>{/if}
    {/each}
    {#each report.versions as one (one.member)}
      <p class="quiet">
        {one.member}: Evenkeel {one.evenkeel ?? "of an unknown release"}{one.qemu ? `, QEMU ${one.qemu}` : ""}{one.linux
          ? `, Linux ${one.linux}`
          : ""}
      </p>
    {/each}
    {#each report.notes as note (note)}<p class="quiet">{note}</p>{/each}
  {:else if attempt.isBusy}
    <p role="status">Asking the pool …</p>
  {/if}
</Dialog>

<style>
  h3 {
    margin-top: 16px;
  }
  p,
  pre {
    margin: 8px 0;
    overflow-wrap: anywhere;
  }
  dl {
    display: grid;
    grid-template-columns: minmax(0, 1fr) minmax(0, 2.5fr);
    gap: 4px 12px;
    margin: 8px 0;
    overflow-wrap: anywhere;
  }
  pre {
    white-space: pre-wrap;
  }
  img {
    max-width: 100%;
  }
</style>
