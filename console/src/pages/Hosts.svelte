<!-- The hosts and quorum servers: how they are, what they run, and who hears whom. -->
<script lang="ts">
  import type { Host } from "../api/types";
  import { connection } from "../live/connection.svelte";
  import { Gradual } from "../live/gradual.svelte";
  import HostLoad from "../parts/HostLoad.svelte";
  import Mark from "../parts/Mark.svelte";
  import Storages from "../parts/Storages.svelte";
  import Versions from "../parts/Versions.svelte";
  import Service from "../parts/Service.svelte";
  import Warning from "../parts/Warning.svelte";
  import { lacks } from "../rights";
  import { router, to } from "../router.svelte";
  import { count, list, size, when } from "../words/amounts";
  import { hearing } from "../words/hearing";
  import { HEALTH_MARKS, SUPPLIES, drivesInShort, healthInShort } from "../words/hosts";
  import { isOut } from "../words/maintenance";

  const store = connection.store;
  const servers = $derived(store.pool?.members.filter((member) => member.kind === "quorum-server") ?? []);
  const MARKS = { online: "good", dead: "bad", unknown: "off" } as const;
  function state(host: Host): string {
    if (host.state === "online") return "";
    if (host.state === "unknown") return "The pool master does not know yet how it is.";
    const since = store.alerts.find((alert) => alert.kind === "host-down" && alert.object === host.name)?.since;
    return `It is silent on all networks${since ? ` since ${when(since, store.time)}${host.memory_mib ? ". Its figures are from that time" : ""}` : ""}.`;
  }
  const networks = $derived(hearing(store.hosts));
  /** The panel of a host has as much in it as several rows of a table. */
  const PANELS_AT_ONCE = 3;
  const drawn = new Gradual(() => store.hosts.length, PANELS_AT_ONCE);
  const used = (host: Host) => store.vms.filter((vm) => vm.active === host.name && vm.power !== "off").reduce((sum, vm) => sum + vm.memory_mib, 0);
  /** What its VMs would need here if the other host of theirs died. */
  const coming = (host: Host) =>
    store.vms.filter((vm) => vm.level > 0 && vm.active && vm.active !== host.name && vm.hosts.includes(host.name)).reduce((sum, vm) => sum + vm.memory_mib, 0);
  const mib = (amount: number) => size(amount * 1024 ** 2);
  /** The member that the address names. */
  const here = $derived(router.parts[1] ?? "");
  const intoView = (element: HTMLElement) => element.scrollIntoView({ block: "nearest" });
</script>

<header><h1>Hosts</h1><a class="button" href={to("settings", "machines")}>Add or remove</a></header>
{#if store.pool?.members.every((member) => member.reachable) && !store.hosts.some(isOut)}<p class="quiet">The pool survives {store.pool.survives}.</p>{/if}
<div class="hosts">
  {#each store.hosts.slice(0, drawn.rows) as host (host.id)}
    {const drives = $derived(drivesInShort(host.drives))}
    {const supply = $derived(SUPPLIES[host.supply ?? "unknown"] ?? SUPPLIES.unknown)}
    {const sensors = $derived(healthInShort(host.sensors ?? []))}
    {const vms = $derived(store.vms.filter((vm) => vm.active === host.name))}
    <section class={["panel", { here: here === host.name, silent: host.state === "dead" }]} {@attach here === host.name && intoView}>
      <h2><Mark kind={isOut(host) ? "off" : MARKS[host.state]} size={18} /> {host.name}</h2>
      <p class="quiet">{host.master ? "Pool master. " : ""}{state(host)} {host.votes ? "" : "It has no vote."}</p>
      {#each host.troubles as trouble (trouble)}<Warning text={trouble} />{/each}
      {#if host.memory_mib}
      <div class="meter" role="img" aria-label="{mib(used(host))} of {mib(host.memory_mib)} are used by VMs; {mib(coming(host))} more if another host dies">
        <i style:width="{(100 * used(host)) / host.memory_mib}%"></i><i class="coming" style:width="{(100 * coming(host)) / host.memory_mib}%"></i>
      </div>
      <small>{mib(used(host))} of {mib(host.memory_mib)} of memory used by VMs, {mib(coming(host))} more if the other hosts die</small>
      {:else}<small>Its memory is unknown.</small>{/if}
      <h3>{count(vms.length, "VM")} here</h3>
      <p class="names">{#each vms as vm (vm.uuid)}<a href={to("vms", vm.name)}>{vm.name}</a> {:else}<span class="quiet">none</span>{/each}</p>
      <dl>
        <dt>Address</dt><dd><code>{host.api_address}</code></dd>
        <dt>Processor</dt><dd>{host.cpu}{host.cpus ? `, ${count(host.cpus, "thread")}` : ""}</dd>
        <dt>Drives</dt><dd><Mark kind={HEALTH_MARKS[drives.health]} size={14} /> {drives.text}</dd>
        <dt>Power</dt><dd><Mark kind={supply.mark} size={14} /> {supply.text}</dd>
        <dt>Sensors</dt><dd><Mark kind={HEALTH_MARKS[sensors.health]} size={14} /> {host.sensors?.length ? sensors.text : "none reported"}</dd>
        <dt>QEMU</dt><dd>{host.qemu_version}, {host.accelerator}</dd>
      </dl>
      <Service {host} />
    </section>
  {/each}
  {#each servers as server (server.id)}
    <section class={["panel", { here: here === server.name }]} {@attach here === server.name && intoView}>
      <h2><Mark kind={server.reachable ? "good" : "bad"} size={18} /> {server.name}</h2>
      <p class="quiet">Quorum server. {server.reachable ? "" : "The pool master does not hear it."} {server.votes ? "It votes." : "It has no vote."}</p>
      <p class="quiet">{server.tells ? `It notifies ${count(server.tells, "receiver")} when all hosts are silent.` : "It notifies nobody when all hosts are silent: ev-quorumd notify-add"}</p>
      <dl><dt>Address</dt><dd><code>{server.address}</code></dd></dl>
    </section>
  {/each}
</div>
{#if !lacks("viewer")}<HostLoad first={here} />{/if}
<Versions />
{#if networks.length}
  <section class="panel flush">
    <table>
      <thead><tr><th>Network</th><th>Who hears whom</th></tr></thead>
      <tbody>
        {#each networks as [network, receivers] (network)}
          <tr>
            <th scope="row">{network}</th>
            <td>
              {#each receivers as { name, hears, misses } (name)}
                {#if misses.length}<p><Mark kind="bad" size={14} /> {name} does not hear {list(misses)}</p>{/if}
                {#if hears.length}<p><Mark kind="good" size={14} /> {name} hears {list(hears)}</p>{/if}
              {/each}
            </td>
          </tr>
        {/each}
      </tbody>
    </table>
  </section>
{/if}
<Storages />

<style>
  header {
    display: flex;
    justify-content: space-between;
    gap: 10px;
  }
  .here {
    border-color: var(--text);
  }
  .silent {
    filter: grayscale(1);
    background: repeating-linear-gradient(135deg, transparent 0 11px, var(--hair) 11px 12px);
  }
  .hosts {
    display: grid;
    grid-template-columns: repeat(auto-fill, minmax(300px, 1fr));
    gap: 16px;
    margin: 16px 0;
  }
  section {
    overflow-wrap: anywhere;
  }
  h3 {
    margin: 12px 0 2px;
  }
  .meter {
    display: flex;
    height: 8px;
    margin: 12px 0 4px;
    border-radius: 4px;
    background: var(--glass);
    overflow: hidden;
  }
  .meter i {
    background: var(--calm);
  }
  .meter .coming {
    background: repeating-linear-gradient(135deg, var(--calm) 0 2px, transparent 2px 5px);
  }
  .names a {
    display: inline-block;
    min-width: 24px;
    min-height: 24px;
    margin-right: 8px;
    font-weight: 620;
  }
  dl {
    display: grid;
    grid-template-columns: auto minmax(0, 1fr);
    gap: 2px 14px;
    margin-top: 12px;
    padding-top: 10px;
    border-top: 1px solid var(--hair);
    font-size: 13.5px;
  }
  dt {
    color: var(--text-3);
  }
</style>
