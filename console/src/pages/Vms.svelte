<!-- All VMs. Several of them can be chosen, and then be started, shut down or protected together. -->
<script lang="ts">
  import { untrack } from "svelte";
  import { SvelteSet } from "svelte/reactivity";
  import { connection } from "../live/connection.svelte";
  import { Gradual } from "../live/gradual.svelte";
  import Button from "../parts/Button.svelte";
  import Deleted from "../parts/Deleted.svelte";
  import Filters from "../parts/Filters.svelte";
  import FirstSteps from "../parts/FirstSteps.svelte";
  import Level from "../parts/Level.svelte";
  import Mark from "../parts/Mark.svelte";
  import Scroll from "../parts/Scroll.svelte";
  import Several from "../parts/Several.svelte";
  import Vessels from "../parts/Vessels.svelte";
  import { router, to } from "../router.svelte";
  import { size } from "../words/amounts";
  import { matches } from "../words/matches";
  import { FATES, ofMembers } from "../words/forecast";
  import { backupWords, lacksBackup } from "../words/recovery";
  import { FILTERS, inOrder, sorted } from "../words/rows";
  import { labelsOf, mark, power } from "../words/vm";

  const store = connection.store;
  const column = $derived(router.chosen("by"));
  /** Rises when a person asks for the same order again, by the figures of now. */
  let times = $state(0);
  const order = $derived.by(() => {
    void times;
    const by = column;
    return untrack(() => sorted(store.vms, by, store.figures));
  });
  const filter = $derived(FILTERS[router.chosen("is")] ?? FILTERS[""]);
  const shown = $derived(inOrder(store.vms, order).filter((vm) => filter?.is(vm) && matches([vm.name, ...labelsOf(vm), ...(vm.inside?.addresses ?? [])].join(" "), router.chosen("find"))));
  const drawn = new Gradual(() => shown.length);

  /** UUIDs. They stay chosen while the filter hides them. */
  const ticked = new SvelteSet<string>();
  const chosen = $derived(store.vms.filter((vm) => ticked.has(vm.uuid)));
  const hasAll = $derived(shown.length > 0 && shown.every((vm) => ticked.has(vm.uuid)));

  function tick(uuids: string[], isOn: boolean) {
    for (const uuid of uuids) {
      if (isOn) ticked.add(uuid);
      else ticked.delete(uuid);
    }
  }
  function sort(by: string) {
    router.choose({ by });
    times += 1;
  }
  const dying = $derived(store.pool ? ofMembers(store.pool).filter((one) => one.key.startsWith("host:")) : []);
  /** What becomes of each VM if the host dies that runs it. */
  const fates = $derived.by(() => {
    const active = new Map(store.vms.map((vm) => [vm.uuid, vm.active]));
    return new Map(dying.flatMap((one) => one.outcomes.filter((vm) => active.get(vm.vm) === one.host).map((vm) => [vm.vm, vm])));
  });
</script>

{#snippet heading(by: string, name: string, isNumber = false)}
  <th class={{ number: isNumber }} aria-sort={column === by ? "other" : undefined}>
    <button title="Sort by this column. Click again to sort by the present values" onclick={() => sort(by)}>{name}{column === by ? " ↓" : ""}</button>
  </th>
{/snippet}

<header><h1>Virtual machines</h1>{#if store.vms.length}<Button off="" first href={to("new")}>Create a VM</Button>{/if}</header>
{#if store.vms.length === 0}
  <FirstSteps />
{:else}
  <Filters label="Which VMs" filters={Object.entries(FILTERS).map(([key, { name, is }]) => ({ key, name, number: store.vms.filter(is).length }))} find="Name or label" />
  {#if chosen.length}<Several vms={chosen} clear={() => ticked.clear()} />{/if}
  <Scroll label="Virtual machines">
    <table>
      <thead>
        <tr>
          <th><input type="checkbox" aria-label="Choose all of these" checked={hasAll} disabled={shown.length === 0} onchange={() => tick(shown.map((vm) => vm.uuid), !hasAll)} /></th>
          {@render heading("state", "State")}
          {@render heading("", "Name")}
          <th>Hosts</th>
          {@render heading("protection", "Protection")}
          <th>If its host dies now</th>
          {@render heading("processor", "Processor", true)}
          {@render heading("memory", "Memory", true)}
          {@render heading("delay", "Added delay", true)}
        </tr>
      </thead>
      <tbody>
        {#each shown.slice(0, drawn.rows) as vm (vm.uuid)}
          {const figures = $derived(store.figures.get(vm.uuid))}
          {const fate = $derived(fates.get(vm.uuid))}
          <tr>
            <td><input type="checkbox" aria-label="Choose {vm.name}" checked={ticked.has(vm.uuid)} onchange={(event) => tick([vm.uuid], event.currentTarget.checked)} /></td>
            <td><Mark kind={mark(vm)} /></td>
            <th scope="row"><a href={to("vms", vm.name)}>{vm.name}</a><small>{power(vm)}</small>{#if vm.inside?.addresses.length}<small>{vm.inside.addresses[0]}</small>{/if}<small class={{ bare: lacksBackup(vm) }}>{backupWords(vm, store.time)}</small>{#if labelsOf(vm).length}<small>{labelsOf(vm).join(", ")}</small>{/if}</th>
            <td><span class="hosts"><Vessels {vm} /> {vm.active ?? (vm.hosts.join(", ") || "none")}</span></td>
            <td class="level"><Level level={vm.level} /></td>
            <td class={["fate", { less: fate?.less }]}>{#if fate}<b>{FATES[fate.fate]}</b> <small>{fate.why}</small>{/if}</td>
            <td class="number">{figures && vm.power === "running" ? `${Math.round(figures.processor_permille / 10)} %` : ""}</td>
            <td class="number">{size(vm.memory_mib * 1024 ** 2)}</td>
            <td class="number">{figures?.level3 ? `${(figures.level3.latency_median_us / 1000).toFixed(1)} ms` : ""}</td>
          </tr>
        {:else}
          <tr><td colspan="9" class="empty">No VM matches.</td></tr>
        {/each}
      </tbody>
    </table>
  </Scroll>
{/if}
<Deleted />

<style>
  header {
    display: flex;
    justify-content: space-between;
    margin-bottom: 16px;
  }
  thead button {
    min-height: 24px;
    padding: 0;
    font: inherit;
    color: inherit;
    background: none;
    border: 0;
    cursor: pointer;
  }
  thead button:hover {
    color: var(--text);
  }
  [type="checkbox"] {
    display: block;
    width: 18px;
    min-height: 24px;
    margin: 0;
  }
  tbody th {
    white-space: normal;
    overflow-wrap: anywhere;
    min-width: 110px;
    color: var(--text);
    font-size: 15px;
  }
  tbody th a {
    font-weight: 650;
    text-decoration: none;
  }
  tbody th a:hover {
    text-decoration: underline;
  }
  th small,
  .fate small {
    display: block;
    font-weight: 400;
  }
  td:first-child,
  th:first-child {
    width: 30px;
    padding-right: 0;
  }
  tbody tr:hover {
    background: var(--sunken);
  }
  .hosts {
    display: flex;
    align-items: center;
    gap: 9px;
  }
  .fate {
    min-width: 190px;
  }
  .bare,
  .less b {
    color: var(--warn);
  }
  @media (max-width: 760px) {
    thead {
      display: none;
    }
    tr {
      display: grid;
      grid-template-columns: 34px 26px minmax(0, 1fr) auto;
      padding: 8px 12px;
      border-top: 1px solid var(--hair);
    }
    th,
    td {
      border: 0;
      padding: 2px 0;
    }
    [type="checkbox"] {
      width: 22px;
      min-height: 44px;
    }
    .fate {
      grid-column: 3 / 5;
    }
    .empty {
      grid-column: 1 / 5;
    }
    .level,
    td.number {
      display: none;
    }
  }
</style>
