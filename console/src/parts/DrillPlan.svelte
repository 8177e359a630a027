<!-- Shows the plan of a drill, and begins it. -->
<script lang="ts">
  import { untrack } from "svelte";
  import { act } from "../api/act.svelte";
  import { Attempt } from "../api/attempt.svelte";
  import { api, ask } from "../api/client";
  import type { PlannedDrill } from "../api/types";
  import { connection } from "../live/connection.svelte";
  import { capital } from "../words/amounts";
  import Dialog from "./Dialog.svelte";
  import Outcome from "./Outcome.svelte";

  const { close }: { close: () => void } = $props();
  const store = connection.store;
  const labels = $derived([...new Set(store.vms.flatMap((vm) => vm.labels ?? []))].sort());
  let chosen = $state("");
  const body = $derived({ vms: chosen ? [chosen] : [], boot_s: null });
  let plan = $state.raw<PlannedDrill | null>(null);
  const attempt = new Attempt();

  async function look() {
    const asked = body;
    plan = null;
    const answer = await act(() => ask(api().POST("/v1/drill/plan", { body: asked })));
    if (asked === body) plan = answer;
  }
  $effect(() => {
    void body;
    untrack(() => void attempt.make(look));
  });
  async function begin() {
    if (await attempt.make(() => act(() => ask(api().POST("/v1/drill", { body }))))) close();
  }
</script>

<Dialog help="drill#what-a-drill-tests" title="Plan a drill" {close}>
  <label>
    VMs to test
    <select bind:value={chosen}>
      <option value="">All VMs</option>
      {#each labels as label (label)}<option value="label={label}">All with the label {label}</option>{/each}
      {#each store.vms as vm (vm.uuid)}<option value={vm.name}>{vm.name}</option>{/each}
    </select>
  </label>
  {#if plan}
    {#each plan.tests as test (test)}<p>
        <b>{capital(test.promise)}:</b>
        {test.skipped ? `skipped, because ${test.skipped}` : test.expected}
      </p>{/each}
    {#each plan.notes as note (note)}<p class="quiet">{note}</p>{/each}
  {/if}
  <small>The same as a command: <code>ev drill {chosen}</code></small>
  <p>
    <button class="button first" disabled={!plan || attempt.isBusy} onclick={begin}>
      {attempt.isBusy ? "Asking the pool …" : "Begin the drill"}
    </button>
  </p>
  <Outcome {attempt} />
</Dialog>

<style>
  select {
    margin-left: 8px;
  }
  p {
    margin: 8px 0;
  }
</style>
