<!-- What a VM is made of. -->
<script lang="ts">
  import type { Vm } from "../api/types";
  import { hindrance } from "../rights";
  import { router } from "../router.svelte";
  import { session } from "../session.svelte";
  import { size } from "../words/amounts";
  import { bootWords, deviceWords, labelsOf } from "../words/vm";
  import Button from "./Button.svelte";
  import Care from "./Care.svelte";
  import Cd from "./Cd.svelte";
  import CpuModel from "./CpuModel.svelte";
  import MachineType from "./MachineType.svelte";
  import Devices from "./Devices.svelte";
  import DeviceTable from "./DeviceTable.svelte";
  import Dialog from "./Dialog.svelte";
  import Grow from "./Grow.svelte";
  import NewDevices from "./NewDevices.svelte";
  import Scroll from "./Scroll.svelte";
  import Size from "./Size.svelte";

  const { vm }: { vm: Vm } = $props();
  const memory = (mib: number) => size(mib * 1024 ** 2);
  /** The search opens these dialogs too. */
  const open = $derived(session.pool ? "" : router.chosen("do"));
  const close = () => router.choose({ do: "", disk: "" });
</script>

{#snippet button(what: string, name = "Change")}
  {#if !session.pool}<Button off={hindrance("administrator")} onclick={() => router.choose({ do: what })}>{name}</Button>{/if}
{/snippet}

<Scroll label="Hardware of {vm.name}">
  <table class="facts">
    <tbody>
      <tr><th scope="row">Processors</th><td>{vm.vcpus} {#if vm.next_size}<small>at its next start {vm.next_size.vcpus}</small>{/if}</td><td>{@render button("size")}</td></tr>
      <tr>
        <th scope="row">Processor model</th>
        <td>
          {vm.cpu_model}
          {#if vm.next_cpu_model}<small>at its next start {vm.next_cpu_model}</small>{/if}
          {#if vm.better_cpu_model}<p>A better model is available: {vm.better_cpu_model}. To get it, change the model to <code>best</code>, and restart the VM.</p>{/if}
        </td><td>{@render button("model")}</td>
      </tr>
      <tr><th scope="row">Memory</th><td>{memory(vm.memory_mib)} {#if vm.next_size}<small>at its next start {memory(vm.next_size.memory_mib)}</small>{/if}</td><td>{@render button("size")}</td></tr>
      <tr><th scope="row">Boots from</th><td>{bootWords(vm.boot)} {#if vm.next_boot}<small>at its next start from {bootWords(vm.next_boot)}</small>{/if}</td><td>{@render button("cd", "Change the CD")}</td></tr>
      <!-- A pool master of an earlier version does not send the devices. -->
      {#if vm.devices}
        <tr><th scope="row">Devices</th><td>{vm.windows ? "For Windows: " : ""}{deviceWords(vm.devices, vm.windows)} {#if vm.next_devices}<small>at its next start {deviceWords(vm.next_devices, vm.windows)}</small>{/if}</td><td>{@render button("devices")}</td></tr>
      {/if}
      <tr><th scope="row">Start order</th><td>{vm.start_order} <small>lower numbers start earlier</small></td><td>{@render button("size")}</td></tr>
      <tr><th scope="row">Name and labels</th><td>{vm.name} <small>{labelsOf(vm).join(", ")}</small></td><td>{@render button("size")}</td></tr>
      <tr><th scope="row">Machine</th><td>{vm.machine}, {vm.firmware === "uefi" ? "UEFI" : vm.firmware} <small>{vm.accelerator ?? ""}{vm.qemu_version ? `, QEMU ${vm.qemu_version}` : ""}</small>
          {#if vm.next_machine}<small>at its next start {vm.next_machine}</small>{/if}</td><td>{@render button("machine")}</td></tr>
      <tr><th scope="row">UUID</th><td colspan="2"><code>{vm.uuid}</code></td></tr>
    </tbody>
  </table>
</Scroll>
<DeviceTable {vm} />
<p>{@render button("disk", "Add a disk")} {@render button("nic", "Add a network adapter")}</p>
{#key vm.uuid}
  {#if open === "disk"}
    <Dialog help="hardware#add-a-disk" title="A new disk for {vm.name}" isDone {close}><NewDevices {vm} kind="disk" /></Dialog>
  {:else if open === "nic"}
    <Dialog help="hardware#network-adapters" title="A new adapter for {vm.name}" isDone {close}><NewDevices {vm} kind="nic" /></Dialog>
  {:else if open === "grow"}
    {const number = $derived(Number(router.chosen("disk")))}
    {#key number}<Dialog help="hardware#make-a-disk-larger" title="Disk {number} of {vm.name}" isDone {close}><Grow {vm} {number} /></Dialog>{/key}
  {:else if open === "size"}
    <Dialog help="hardware#memory-processors-name-labels-start-order" title="Change {vm.name}" isDone {close}><Size {vm} after={close} /></Dialog>
  {:else if open === "model"}
    <Dialog help="hardware#the-processor-model" title="The processor of {vm.name}" isDone {close}><CpuModel {vm} after={close} /></Dialog>
  {:else if open === "machine"}
    <Dialog help="upgrade#a-new-qemu" title="The machine of {vm.name}" isDone {close}><MachineType {vm} after={close} /></Dialog>
  {:else if open === "cd"}
    <Dialog help="hardware#cds-and-booting" title="CD of {vm.name}" isDone {close}><Cd {vm} /></Dialog>
  {:else if open === "devices" && vm.devices}
    <Dialog help="hardware#the-disk-controller" title="Devices of {vm.name}" isDone {close}><Devices {vm} after={close} /></Dialog>
  {/if}
{/key}
<Care {vm} />
