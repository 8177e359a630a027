<!-- Where the parts of a VM are: both of its hosts as columns; guest, memory, disks and networks as rows. -->
<script lang="ts">
  import type { Vm } from "../api/types";
  import { connection } from "../live/connection.svelte";
  import { capital, rate, size } from "../words/amounts";
  import { FATES, failures } from "../words/forecast";
  import { diskName, replicaWords } from "../words/vm";
  import Charts from "./Charts.svelte";
  import Mark from "./Mark.svelte";
  import Scroll from "./Scroll.svelte";

  const { vm }: { vm: Vm } = $props();

  const store = connection.store;
  const first = $derived(vm.active ?? vm.hosts[0] ?? "");
  const second = $derived(vm.hosts.find((host) => host !== first) ?? null);
  const figures = $derived(store.figures.get(vm.uuid));
  const state = $derived(vm.level3?.state);
  /** What would change something for this VM, and the death of its own hosts. */
  const rows = $derived(
    (store.pool ? failures(store.pool, store.vms) : []).flatMap((failure) => {
      const outcome = failure.outcomes.find((one) => one.vm === vm.uuid);
      const isNear = outcome && (outcome.fate !== "continues" || outcome.cutOff || vm.hosts.some((host) => failure.key === `host:${host}`));
      return isNear ? [{ failure, outcome }] : [];
    }),
  );
  const memory = $derived.by(() => {
    if (vm.memory === second) return { kind: "good", words: "Whole", more: "can continue at any moment" } as const;
    if (state === "synchronising" || state === "joining") return { kind: "part", words: "On its way", more: "" } as const;
    if (typeof state === "object" && "simplex" in state) return { kind: "part", words: "Not here", more: state.simplex } as const;
    return { kind: "part", words: "Not here yet", more: "" } as const;
  });
</script>

{#if rows.length}
  <ul class="fates">
    {#each rows as { failure, outcome } (failure.key)}
      <li class={[outcome.fate, { less: outcome.less }]}>
        <small>If {failure.condition}</small>
        <p>{FATES[outcome.fate]}{outcome.cutOff ? ", but can’t be reached" : ""}: {outcome.why}</p>
      </li>
    {/each}
  </ul>
{/if}

<Scroll label="Where the parts of {vm.name} are">
  <table class={{ alone: !second }}>
    <thead>
      <tr>
        <td></td>
        <th class="active" scope="col">{first} <span>{vm.active && vm.power !== "off" ? "runs it" : "has its disks"}</span></th>
        {#if second}<td></td><th class="standby" scope="col">{second} <span>{vm.standby === second ? "stands by" : "has a copy"}</span></th>{/if}
      </tr>
    </thead>
    <tbody>
      {#if vm.power !== "off"}
        <tr>
          <th scope="row">Guest <small>{vm.vcpus} {vm.vcpus === 1 ? "processor" : "processors"}</small></th>
          <td><Mark kind="good" /> <b>Here</b> <small>{figures ? `${Math.round(figures.processor_permille / 10)} % of a processor` : ""}</small></td>
          {#if second}
            <td></td>
            <td>
              {#if vm.memory === second}<Mark kind="good" /> <b>Can continue at any moment</b>
              {:else if vm.disks.every((disk) => disk.replicas.some((replica) => replica.host === second && replica.good))}<Mark kind="good" /> <b>Can start it</b>
              {:else}<Mark kind="bad" /> <b>Can’t start it yet</b>{/if}
            </td>
          {/if}
        </tr>
      {/if}
      {#if (vm.level === 3 || vm.moving_to) && vm.power !== "off" && second}
        <tr>
          <th scope="row">Memory <small>{size(vm.memory_mib * 1024 ** 2)}</small></th>
          <td><Mark kind="good" /> <b>In use</b></td>
          <td class="flow">{#if figures?.level3?.bytes_per_s}<small>{rate(figures.level3.bytes_per_s)}</small><i></i>{/if}</td>
          <td><Mark kind={memory.kind} /> <b>{memory.words}</b> <small>{memory.more}</small></td>
        </tr>
      {/if}
      {#each vm.disks as disk (disk.uuid)}
        {const here = $derived(replicaWords(disk, disk.replicas.find((replica) => replica.host === first)))}
        <tr>
          <th scope="row">{capital(diskName(disk))} <small>{size(disk.size_bytes)}</small></th>
          <td><Mark kind={here.kind} /> <b>{here.words}</b> <small>{here.more}</small></td>
          {#if second}
            {const there = $derived(replicaWords(disk, disk.replicas.find((replica) => replica.host === second)))}
            <td class="flow"><small>{disk.copy?.running ? "is copied" : disk.in_sync && vm.level > 0 ? "alike" : ""}</small>{#if disk.copy?.running}<i></i>{/if}</td>
            <td><Mark kind={there.kind} /> <b>{there.words}</b> <small>{there.more}</small></td>
          {/if}
        </tr>
      {/each}
    </tbody>
  </table>
</Scroll>
{#if vm.power !== "off"}<Charts {vm} />{/if}

<style>
  .fates {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(220px, 1fr));
    gap: 12px;
  }
  .fates li {
    --colour: var(--calm);
    --part: 100%;
    padding-left: 18px;
    background: linear-gradient(to top, var(--colour) var(--part), var(--glass) var(--part)) left / 8px 100% no-repeat;
    overflow-wrap: anywhere;
  }
  .fates .restarts {
    --part: 52%;
  }
  .fates .stops {
    --part: 22%;
    --colour: var(--text-2);
  }
  .fates .less {
    --colour: var(--warn-fill);
  }
  .fates .stops.less {
    --colour: var(--bad);
  }
  table {
    table-layout: fixed;
    min-width: 640px;
  }
  thead td,
  thead th {
    padding: 9px 14px;
    background: none;
  }
  thead td:first-child {
    width: 21%;
  }
  thead td:nth-child(3) {
    width: 92px;
  }
  thead th {
    color: var(--on-active);
    font-size: 15.5px;
    font-weight: 650;
    overflow-wrap: anywhere;
    white-space: normal;
  }
  thead span {
    float: right;
    font-size: 13px;
    font-weight: 400;
  }
  .active {
    background: var(--active);
  }
  .standby {
    background: var(--good);
  }
  tbody th {
    color: var(--text);
    font-size: 14.5px;
    font-weight: 620;
    white-space: normal;
  }
  tbody td {
    background: var(--sunken);
    overflow-wrap: anywhere;
  }
  tbody .flow {
    padding: 6px;
    text-align: center;
    background: none;
  }
  .flow i {
    display: block;
    height: 9px;
    background: linear-gradient(var(--text-2), var(--text-2)) center / 100% 1px no-repeat;
    clip-path: polygon(0 0, 100% 0, 100% 100%, 0 100%);
  }
</style>
