<!-- Whether a host is in service, and how it leaves and returns. -->
<script lang="ts">
  import { api, ask } from "../api/client";
  import type { Host, MaintenancePurpose } from "../api/types";
  import { connection } from "../live/connection.svelte";
  import { hindrance } from "../rights";
  import { list } from "../words/amounts";
  import { PURPOSES, serviceWords } from "../words/maintenance";
  import { quoted } from "../words/quoted";
  import Ask from "./Ask.svelte";
  import Button from "./Button.svelte";
  import Leave from "./Leave.svelte";
  import Mark from "./Mark.svelte";

  const { host }: { host: Host } = $props();

  let leavesFor = $state<MaintenancePurpose | null>(null);
  let returns = $state(false);
  const off = $derived(hindrance("administrator"));
  const isAway = $derived(host.maintenance?.stage === "leaving" || host.maintenance?.stage === "out");
  const purposes = Object.keys(PURPOSES) as MaintenancePurpose[];
  const away = $derived(host.maintenance?.go_back ?? []);

  const end = (stay: boolean) => () => ask(api().DELETE("/v1/hosts/{host}/maintenance", { params: { path: { host: host.name }, query: { stay } } }));
  const choices = $derived.by(() => {
    const command = `ev host-maintenance ${quoted(host.name)} --end`;
    const text = `${host.name} can run VMs again.${away.length ? ` VMs that were moved away go back to it later: ${list(away)}.` : ""}`;
    const all = [{ name: "Put it back into service", text, command, act: end(false) }];
    if (away.length) all.push({ name: "Put it back without its VMs", text: "VMs that were moved away stay where they are.", command: `${command} --stay`, act: end(true) });
    return all;
  });
</script>

{#each serviceWords(host, connection.store.time) as words, place (place)}<p class="state">{#if place === 0}<Mark kind="part" />{/if} {words}</p>{/each}
<div>
  {#if isAway}
    <Button {off} onclick={() => (returns = true)}>Put back into service</Button>
  {:else}
    {#each purposes as purpose (purpose)}
      <Button off={off || (host.state === "online" ? "" : `${host.name} does not answer.`)} onclick={() => (leavesFor = purpose)}>{PURPOSES[purpose].name}</Button>
    {/each}
  {/if}
</div>
{#if leavesFor}<Leave host={host.name} purpose={leavesFor} close={() => (leavesFor = null)} />{/if}
{#if returns}<Ask help="maintenance#take-a-host-out-of-service" title="Put {host.name} back into service?" {choices} close={() => (returns = false)} />{/if}

<style>
  .state {
    margin: 6px 0;
  }
  div {
    display: flex;
    flex-wrap: wrap;
    gap: 8px;
    margin-top: 12px;
  }
</style>
