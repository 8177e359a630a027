<!-- Shows what happens to each VM if a host leaves service, and takes the host out of service. -->
<script lang="ts">
  import { untrack } from "svelte";
  import { act } from "../api/act.svelte";
  import { Attempt } from "../api/attempt.svelte";
  import { api, ask } from "../api/client";
  import type { MaintenanceBegin, MaintenancePlan, MaintenancePurpose } from "../api/types";
  import { said } from "../live/said";
  import { hindrance } from "../rights";
  import { count, list } from "../words/amounts";
  import { leaveCommand, PURPOSES, WAYS, type Decisions } from "../words/maintenance";
  import Dialog from "./Dialog.svelte";
  import Mark from "./Mark.svelte";
  import Outcome from "./Outcome.svelte";

  const { host, purpose, close }: { host: string; purpose: MaintenancePurpose; close: () => void } = $props();

  let chosen = $state<Decisions>({ move_all: false, force: false, stay: false });
  const body = $derived<MaintenanceBegin>({ ...chosen, purpose, within_s: null, system_stops: false, at_once: false });
  const path = $derived({ params: { path: { host } } });
  let plan = $state.raw<MaintenancePlan | null>(null);
  const planning = new Attempt();
  const leaving = new Attempt();
  const off = $derived(hindrance("administrator"));
  const isPossible = $derived(plan?.possible === true);

  async function look(wanted: MaintenanceBegin) {
    plan = null;
    await planning.make(async () => {
      const found = await act(() => ask(api().POST("/v1/hosts/{host}/maintenance/plan", { ...path, body: wanted })));
      // Something else may have been chosen meanwhile.
      if (wanted === body) plan = found;
    });
  }
  $effect(() => {
    const wanted = body;
    untrack(() => void look(wanted));
  });
  async function leave() {
    if (await leaving.make(() => act(() => ask(api().PUT("/v1/hosts/{host}/maintenance", { ...path, body }))))) close();
  }
</script>

<Dialog help="maintenance#take-a-host-out-of-service" title="{PURPOSES[purpose].name}: {host}" {close}>
  {#if plan}
    <p>{plan.vms.length ? `${count(plan.vms.length, "VM")} ${plan.vms.length === 1 ? "needs" : "need"} ${host}:` : `No VM needs ${host} now.`}</p>
    <ul>
      {#each plan.vms as vm (vm.vm)}
        <li><Mark kind={WAYS[vm.way]} /> <span><b>{vm.name}</b> {vm.text}{#if vm.could_move}<br /><small>It could move {vm.could_move}.</small>{/if}</span></li>
      {/each}
      {#each plan.obstacles as obstacle (obstacle)}<li><Mark kind="bad" /> <span>{said(obstacle)}</span></li>{/each}
    </ul>
    <p>Then {host} {PURPOSES[purpose].then}.</p>
    {#if plan.depend_on.length}<p>Until it is back and in sync, protected VMs depend on {list(plan.depend_on)} alone.</p>{/if}
  {:else if !planning.problem}
    <p role="status">Evenkeel checks where each VM can go. Nothing has been changed yet.</p>
  {/if}
  <Outcome attempt={planning} />
  <label><input type="checkbox" bind:checked={chosen.move_all} /> Also move unprotected VMs, with their disks</label>
  <label><input type="checkbox" bind:checked={chosen.force} /> Shut down VMs that can’t move</label>
  <label><input type="checkbox" bind:checked={chosen.stay} /> Leave VMs where they are when {host} is back</label>
  <small>The same as a command: <code>{leaveCommand(host, purpose, chosen)}</code></small>
  <p>
    <button class={["button", { first: !chosen.force, danger: chosen.force }]} disabled={!isPossible || leaving.isBusy || off !== ""} onclick={leave}>
      {leaving.isBusy ? "Asking the pool …" : PURPOSES[purpose].name}
    </button>
  </p>
  <Outcome attempt={leaving} />
  {#if off}<p>{off}</p>{/if}
</Dialog>

<style>
  ul {
    display: grid;
    gap: 8px;
    margin: 8px 0;
  }
  li {
    display: flex;
    gap: 8px;
  }
  li > :global(svg) {
    margin-top: 3px;
  }
  label {
    display: flex;
    align-items: center;
    gap: 8px;
    margin: 6px 0;
  }
  [type="checkbox"] {
    width: 18px;
    min-height: 18px;
  }
  p {
    margin: 8px 0;
  }
</style>
