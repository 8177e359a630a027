<!-- One VM: how it is, what a failure would do to it, and where its parts are. -->
<script lang="ts">
  import { connection } from "../live/connection.svelte";
  import Actions from "../parts/Actions.svelte";
  import Alerts from "../parts/Alerts.svelte";
  import BackupList from "../parts/BackupList.svelte";
  import Console from "../parts/Console.svelte";
  import EventTable from "../parts/EventTable.svelte";
  import Hardware from "../parts/Hardware.svelte";
  import Inside from "../parts/Inside.svelte";
  import Level from "../parts/Level.svelte";
  import Protect from "../parts/Protect.svelte";
  import Protection from "../parts/Protection.svelte";
  import Snapshots from "../parts/Snapshots.svelte";
  import Tabs from "../parts/Tabs.svelte";
  import Vessels from "../parts/Vessels.svelte";
  import VmNote from "../parts/VmNote.svelte";
  import { to } from "../router.svelte";
  import { capital } from "../words/amounts";
  import { copyWords } from "../words/copies";
  import { backedUp } from "../words/backups";
  import { lasting, mark, power, weakness } from "../words/vm";

  const { name, tab }: { name: string; tab: string } = $props();
  const TABS = [
    ["", "Protection"],
    ["console", "Console"],
    ["snapshots", "Snapshots"],
    ["backups", "Backups"],
    ["events", "Events"],
    ["hardware", "Hardware"],
  ] as const;

  const store = connection.store;
  const vm = $derived(store.vms.find((vm) => vm.name === name || vm.uuid === name));
  const hasAlerts = $derived(store.alerts.some((alert) => alert.object === vm?.name));
</script>

<p class="back"><a href={to("vms")}>Virtual machines</a></p>
{#if vm}
  <header>
    <h1><Vessels {vm} size={30} /> <span>{vm.name}</span> <Level level={vm.level} /></h1>
    <Actions {vm} />
    <p class="quiet">
      {power(vm)}{vm.active ? ` on ${vm.active}` : ""}{lasting(vm, store.jobs, store.time)}{vm.moving_to ? `, and moving to ${vm.moving_to}` : ""}.
      {#if vm.sites?.here}<a href={to("backups", "standby")}>{capital(copyWords(vm.sites.here, store.time))}</a>.
      {:else if mark(vm) === "part"}<span class="weak">Less protected than promised: {weakness(vm)}.</span>
      {:else if mark(vm) === "bad"}<span class="down">{vm.troubles[0] ?? "It should run."}</span>
      {:else if vm.power === "stopping"}If the guest does not shut down, cut its power.
      {:else if vm.level === 0}If its host fails, it is down until that host is back.
      {:else}As protected as its level promises.{/if}
      {#if vm.last_backup}{backedUp(vm.last_backup, store.time)}.{/if}
    </p>
  </header>
  <Tabs label="About {vm.name}" page={["vms", vm.name]} tabs={TABS} {tab} />
  <div class="stack">
    {#if tab === "console"}
      <Console {vm} />
    {:else if tab === "events"}
      <EventTable is={(event) => event.object === vm.name} />
    {:else if tab === "snapshots"}
      {#key vm.uuid}<Snapshots {vm} />{/key}
    {:else if tab === "backups"}
      {#key vm.uuid}<BackupList {vm} />{/key}
    {:else if tab === "hardware"}
      <Hardware {vm} />
    {:else if tab === "protect"}
      {#key vm.uuid}<Protect {vm} />{/key}
    {:else}
      {#if hasAlerts}<section class="panel"><h2>Needs you</h2><Alerts vm={vm.name} /></section>{/if}
      {#key vm.uuid}<VmNote {vm} />{/key}
      <Protection {vm} />
      <!-- A pool master of an earlier version does not send it. -->
      {#if vm.inside?.addresses.length || vm.inside?.system}<Inside inside={vm.inside} />{/if}
    {/if}
  </div>
{:else}
  <h1>{name}</h1>
  <p class="panel empty">There is no VM of that name, or you may not see it. <code>ev vm-list --deleted</code> lists deleted VMs that can be restored.</p>
{/if}

<style>
  header {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 8px 20px;
    overflow-wrap: anywhere;
  }
  h1 {
    display: flex;
    flex: 1;
    align-items: center;
    gap: 11px;
    min-width: 240px;
  }
  h1 :global(b) {
    letter-spacing: 0;
  }
  header p {
    flex-basis: 100%;
  }
  .weak {
    color: var(--warn);
  }
  .down {
    color: var(--bad);
  }
</style>
