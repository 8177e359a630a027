<!-- The kind of a VM's network adapters and disks, and its TPM and watchdog. A running guest keeps the devices that it was started with. -->
<script lang="ts">
  import { untrack } from "svelte";
  import { api, ask } from "../api/client";
  import { pathOf } from "../api/names";
  import type { Vm } from "../api/types";
  import { lacks } from "../rights";
  import { busOf, DISK_BUSES, NIC_MODELS } from "../words/vm";
  import Form from "./Form.svelte";

  const { vm, after }: { vm: Vm; after: () => void } = $props();
  const next = $derived(vm.next_devices ?? vm.devices);

  let model = $state(untrack(() => next.nic_model));
  let bus = $state(untrack(() => busOf(next.extras, vm.windows)));
  let watchdog = $state(untrack(() => next.extras?.watchdog ?? false));
  let addsTpm = $state(false);
  let addsCertificates = $state(false);
  const changesBus = $derived(bus !== busOf(next.extras, vm.windows));
  const losesAddresses = $derived(vm.windows && vm.nics.length > 0 && model !== next.nic_model);

  function change() {
    // A pool master of an earlier version knows none of these.
    const extras = { ...(changesBus && { disk_bus: bus }), ...(addsTpm && { add_tpm: true }), ...(addsCertificates && { add_certificates_2023: true }), ...(watchdog !== (next.extras?.watchdog ?? false) && { watchdog }) };
    return ask(api().PUT("/v1/vms/{vm}/devices", { ...pathOf(vm), body: { nic_model: model, driver_cd: null, ...extras } }));
  }
</script>

<Form button="Change the devices" send={change} {after} off={lacks("administrator")}>
  <label>
    Kind of network adapters
    <select bind:value={model}>
      {#each Object.entries(NIC_MODELS) as [kind, name] (kind)}<option value={kind}>{name}</option>{/each}
    </select>
    {#if losesAddresses}
      <small>Windows then sees new adapters, without the fixed IP addresses of the old ones. Note them down first (ipconfig /all). Also install the driver first: without it, Windows has no network.</small>
    {/if}
  </label>
  <label>
    Controller of the disks
    <select bind:value={bus}>{#each Object.entries(DISK_BUSES) as [kind, name] (kind)}<option value={kind}>{name}</option>{/each}</select>
    {#if changesBus}<small>The guest boots only if it has a driver for it. You can change it back.</small>{/if}
  </label>
  <label>Watchdog <select bind:value={watchdog}><option value={false}>none</option><option value={true}>restarts a guest that hangs</option></select></label>
  {#if vm.firmware === "uefi" && !next.extras?.tpm}
    <label>TPM <select bind:value={addsTpm}><option value={false}>none</option><option value={true}>add one, for good</option></select></label>
  {/if}
  {#if next.extras?.secure_boot && !next.certificates_2023}
    <label>
      Microsoft’s certificates of 2023 <select bind:value={addsCertificates}><option value={false}>do not add them</option><option value={true}>add them at the next start</option></select>
      <small>New boot loaders need them. Suspend BitLocker first</small>
    </label>
  {/if}
</Form>
