<!-- What can be done with a VM. An action that is not possible now says why. -->
<script lang="ts">
  import type { Vm } from "../api/types";
  import { desire } from "../api/vms";
  import { connection } from "../live/connection.svelte";
  import { hindrance, lacks } from "../rights";
  import { router, to } from "../router.svelte";
  import { isCopyHere } from "../words/copies";
  import { noMove } from "../words/moves";
  import { quoted } from "../words/quoted";
  import Ask from "./Ask.svelte";
  import Button from "./Button.svelte";
  import Icon from "./Icon.svelte";
  import Move from "./Move.svelte";

  const { vm }: { vm: Vm } = $props();

  /** The address names the dialog, so that alerts and the search can lead to it. If the guest ends meanwhile, no other action comes under the pointer. */
  const open = $derived(router.chosen("do"));
  const show = (what: "start" | "power" | "switch" | "move" | "") => router.choose({ do: what });
  const off = $derived(hindrance("operator", vm) || (isCopyHere(vm) ? "It belongs to another site." : ""));
  const other = $derived(vm.memory ?? vm.standby);
  const offMove = $derived(off || noMove(vm, connection.store.hosts));
  const noSwitch = $derived(off || (vm.memory ? "" : vm.level === 3 ? `${other ?? "The other host"} does not have its memory yet.` : "Only a VM at Level 3 continues on its other host."));

  const POWER = $derived([
    { name: "Shut down", text: "The guest saves its data and ends. It stays off until somebody starts it.", command: `ev vm-shutdown ${quoted(vm.name)}`, act: () => desire(vm, "shutdown") },
    { name: "Restart", text: "The guest ends in the same way and starts again.", command: `ev vm-reboot ${quoted(vm.name)}`, act: () => desire(vm, "reboot") },
    { name: "Restart at once", text: "The guest can save nothing, and starts again. Use this only if it no longer responds.", command: `ev vm-reboot ${quoted(vm.name)} --force`, danger: true, act: () => desire(vm, "force-reboot") },
    { name: "Cut the power", text: "The guest can save nothing, and stays off. Use this only if it no longer responds.", command: `ev vm-force-off ${quoted(vm.name)}`, danger: true, act: () => desire(vm, "force-off") },
  ]);
  const START = $derived([{ name: "Start", text: `${vm.name} starts on ${vm.hosts.length > 1 ? "one of its hosts" : vm.hosts[0]}.`, command: `ev vm-start ${quoted(vm.name)}`, act: () => desire(vm, "running") }]);
</script>

<div>
  {#if vm.moving_to}
    <Button named {off} onclick={() => show("move")}><Icon name="swap" size={16} /> Cancel the move to {vm.moving_to}</Button>
  {:else if vm.level === 3}
    <Button named off={noSwitch} onclick={() => show("switch")}><Icon name="swap" size={16} /> Switch to {other ?? "the other host"}</Button>
  {:else}
    <Button off={offMove} onclick={() => show("move")}><Icon name="swap" size={16} /> Move to …</Button>
  {/if}
  <Button {off} onclick={() => show(vm.power === "off" ? "start" : "power")}><Icon name="power" size={16} /> {vm.power === "off" ? "Start" : "Power"}</Button>
  <Button off="" href={to("vms", vm.name, "protect")}><Icon name="shield" size={16} /> {vm.level === 0 ? "Protect" : "Change protection"}</Button>
  {#if lacks("operator", vm)}<small>{lacks("operator", vm)}</small>{/if}
</div>
{#if lacks("operator", vm)}
  <!-- The address can name a dialog that is not for this person. -->
{:else if open === "start"}
  <Ask help="console#what-it-does" title="Start {vm.name}?" choices={START} close={() => show("")} />
{:else if open === "power"}
  <Ask help="console#what-it-does" title="Power of {vm.name}" choices={POWER} close={() => show("")} />
{:else if open === "move" || open === "switch"}
  {#key vm.uuid}<Move {vm} close={() => show("")} />{/key}
{/if}

<style>
  div {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 8px;
  }
</style>
