<!-- Shows the plan of an upgrade, and begins it. -->
<script lang="ts">
  import { untrack } from "svelte";
  import { act } from "../api/act.svelte";
  import { Attempt } from "../api/attempt.svelte";
  import { api, ask } from "../api/client";
  import type { UpgradePlan } from "../api/types";
  import { said } from "../live/said";
  import { count, list } from "../words/amounts";
  import { WAYS } from "../words/maintenance";
  import Dialog from "./Dialog.svelte";
  import Mark from "./Mark.svelte";
  import Outcome from "./Outcome.svelte";

  const { close }: { close: () => void } = $props();

  let restarts = $state(false);
  let plan = $state.raw<UpgradePlan | null>(null);
  const planning = new Attempt();
  const beginning = new Attempt();
  const hasWork = $derived(plan !== null && (plan.hosts.length > 0 || plan.continues));

  async function look(allow_restarts: boolean) {
    plan = null;
    await planning.make(async () => {
      plan = await act(() => ask(api().POST("/v1/upgrade/plan", { body: { allow_restarts } })));
    });
  }
  $effect(() => {
    const wanted = restarts;
    untrack(() => void look(wanted));
  });
  async function begin() {
    if (await beginning.make(() => act(() => ask(api().PUT("/v1/upgrade", { body: { allow_restarts: restarts } }))))) close();
  }
</script>

<Dialog help="upgrade" title="Upgrade the hosts" {close}>
  {#if plan}
    {#each plan.hosts as host, place (host.host)}
      <h3>{place + 1}. {host.host}</h3>
      {#each host.vms as vm (vm.vm)}<p><Mark kind={WAYS[vm.way]} /> <b>{vm.name}</b> {vm.text}</p>{/each}
      {#each host.old_code as what (what)}<p>Runs old code: {what}</p>{/each}
      {#each host.packages.filter((one) => !one.to) as one (one)}<p><Mark kind="part" /> The package {one.name} is removed.</p>{/each}
      {#if host.packages.length}
        <details>
          <summary>{count(host.packages.length, "package")}</summary>
          <ul>
            {#each host.packages as one (one)}<li><b>{one.name}</b> {one.from ?? "new"} → {one.to ?? "removed"}</li>{/each}
          </ul>
        </details>
      {/if}
    {:else}
      <p>
        {plan.job
          ? "An upgrade is under way."
          : plan.unknown?.length
            ? `It is unknown whether there are updates for ${list(plan.unknown)}.`
            : "All hosts are up to date."}
      </p>
    {/each}
    {#if plan.hosts.length}<p>
        A host reboots if its packages need that. While it restarts, protected VMs depend on their other host alone.
      </p>{/if}
    {#if hasWork}<p>At the end, the VMs return to their hosts.</p>{/if}
    {#each plan.obstacles as obstacle (obstacle)}<p><Mark kind="bad" /> {said(obstacle)}</p>{/each}
    {#each plan.notes as note (note)}<p class="quiet">{said(note)}</p>{/each}
  {:else if !planning.problem}
    <p role="status">The hosts look for new packages. Nothing is installed yet.</p>
  {/if}
  <Outcome attempt={planning} />
  {#if hasWork || restarts}
    <label><input type="checkbox" disabled={planning.isBusy} bind:checked={restarts} /> Restart VMs that can’t move while they run</label>
    <small>The same as a command: <code>ev pool-upgrade{restarts ? " --allow-restarts" : ""}</code></small>
    <p>
      <button class="button first" disabled={plan?.obstacles.length !== 0 || beginning.isBusy} onclick={begin}>
        {beginning.isBusy ? "Asking the pool …" : "Upgrade"}
      </button>
    </p>
  {/if}
  <Outcome attempt={beginning} />
</Dialog>

<style>
  h3,
  p,
  label {
    margin: 8px 0;
  }
  label {
    display: flex;
    align-items: center;
    gap: 8px;
  }
  input {
    width: 18px;
    min-height: 18px;
  }
</style>
