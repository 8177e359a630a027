<!-- What a VM is made of. -->
<script lang="ts">
  import type { Vm } from "../api/types";
  import { router } from "../router.svelte";
  import { session } from "../session.svelte";
  import { size } from "../words/amounts";
  import { bootWords, deviceWords, labelsOf } from "../words/vm";
  import Care from "./Care.svelte";
  import Cd from "./Cd.svelte";
  import CpuModel from "./CpuModel.svelte";
  import MachineType from "./MachineType.svelte";
  import Devices from "./Devices.svelte";
  import DeviceTable from "./DeviceTable.svelte";
  import Fold from "./Fold.svelte";
  import Grow from "./Grow.svelte";
  import NewDevices from "./NewDevices.svelte";
  import Scroll from "./Scroll.svelte";
  import Size from "./Size.svelte";

  const { vm }: { vm: Vm } = $props();
  const memory = (mib: number) => size(mib * 1024 ** 2);
</script>

<Scroll label="Hardware of {vm.name}">
  <table>
    <tbody>
      <tr><th scope="row">Processors</th><td>{vm.vcpus} {#if vm.next_size}<small>at its next start {vm.next_size.vcpus}</small>{/if}</td></tr>
      <tr>
        <th scope="row">Processor model</th>
        <td>
          {vm.cpu_model}
          {#if vm.next_cpu_model}<small>at its next start {vm.next_cpu_model}</small>{/if}
          {#if vm.better_cpu_model}<p>A better model is available: {vm.better_cpu_model}. To get it, enter <code>best</code> under “Change the processor model”, and restart the VM.</p>{/if}
        </td>
      </tr>
      <tr><th scope="row">Memory</th><td>{memory(vm.memory_mib)} {#if vm.next_size}<small>at its next start {memory(vm.next_size.memory_mib)}</small>{/if}</td></tr>
      <tr><th scope="row">Boots from</th><td>{bootWords(vm.boot)} {#if vm.next_boot}<small>at its next start from {bootWords(vm.next_boot)}</small>{/if}</td></tr>
      <!-- A pool master of an earlier version does not send the devices. -->
      {#if vm.devices}
        <tr><th scope="row">Devices</th><td>{vm.windows ? "For Windows: " : ""}{deviceWords(vm.devices, vm.windows)} {#if vm.next_devices}<small>at its next start {deviceWords(vm.next_devices, vm.windows)}</small>{/if}</td></tr>
      {/if}
      <tr><th scope="row">Start order</th><td>{vm.start_order} <small>lower numbers start earlier</small></td></tr>
      {#if labelsOf(vm).length}<tr><th scope="row">Labels</th><td>{labelsOf(vm).join(", ")}</td></tr>{/if}
      <tr><th scope="row">Machine</th><td>{vm.machine}, {vm.firmware === "uefi" ? "UEFI" : vm.firmware} <small>{vm.accelerator ?? ""}{vm.qemu_version ? `, QEMU ${vm.qemu_version}` : ""}</small>
          {#if vm.next_machine}<small>at its next start {vm.next_machine}</small>{/if}</td></tr>
      <tr><th scope="row">UUID</th><td><code>{vm.uuid}</code></td></tr>
    </tbody>
  </table>
</Scroll>
<DeviceTable {vm} />
{#if !session.pool}
  {#key vm.uuid}
    <Fold title="Add a disk or a network adapter"><NewDevices {vm} /></Fold>
    <Fold title="Make a disk larger"><Grow {vm} /></Fold>
    <Fold title="Change name, labels, processors, memory or start order"><Size {vm} /></Fold>
    <Fold title="Change the processor model"><CpuModel {vm} /></Fold>
    <Fold title="Change the machine type"><MachineType {vm} /></Fold>
    <!-- The console's search can open this part of the page. -->
    <Fold title="Change the CD" open={router.chosen("do") === "cd"}><Cd {vm} /></Fold>
    {#if vm.devices}<Fold title="Change the kind of network adapters or disks, TPM or watchdog"><Devices {vm} /></Fold>{/if}
  {/key}
{/if}
<Care {vm} />

<style>
  th {
    width: 210px;
    white-space: normal;
    overflow-wrap: anywhere;
  }
  p {
    margin: 4px 0 0;
  }
  td {
    overflow-wrap: anywhere;
  }
</style>
