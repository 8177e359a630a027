<!-- Gives a VM a disk or a network adapter, also while it runs. -->
<script lang="ts">
  import { untrack } from "svelte";
  import { api, ask } from "../api/client";
  import { NEW_DISK, placesOfDisk, unconfirmed } from "../api/disks";
  import { pathOf } from "../api/names";
  import type { Vm } from "../api/types";
  import { connection } from "../live/connection.svelte";
  import { lacks } from "../rights";
  import { bytesOf } from "../api/sizes";
  import type { Device } from "../words/hardware";
  import { busOf } from "../words/vm";
  import DiskPlaces from "./DiskPlaces.svelte";
  import Form from "./Form.svelte";
  import SizeField from "./SizeField.svelte";

  const { vm, kind }: { vm: Vm; kind: Device } = $props();
  const networks = $derived(connection.store.pool?.networks ?? []);
  const off = $derived(lacks("administrator"));

  let size = $state<number | string>(20);
  let hasData = $state(false);
  let disk = $state({ ...NEW_DISK });
  let chosen = $state("");
  const network = $derived(chosen || (networks[0]?.name ?? ""));
  /** A running guest gets the device at its next start, not now. With SATA and IDE disks, there is no other way. */
  let later = $state<Record<Device, boolean>>({ disk: untrack(() => busOf(vm.devices?.extras, vm.windows) !== "virtio"), nic: false });
  const at = (device: Device) => vm.power !== "off" && later[device];

  async function addDisk() {
    // An existing disk keeps its size.
    const size_bytes = hasData ? 0 : await bytesOf(size);
    const done = await ask(api().POST("/v1/vms/{vm}/disks", { ...pathOf(vm), body: { size_bytes, places: placesOfDisk(disk, hasData), at_next_start: at("disk") } }));
    // No other disk can use the same files and devices.
    disk = { ...NEW_DISK, storage: disk.storage };
    return done;
  }
  const addNic = () => ask(api().POST("/v1/vms/{vm}/nics", { ...pathOf(vm), body: { network, at_next_start: at("nic") } }));
</script>

{#snippet moment(device: Device)}
  {#if vm.power !== "off"}
    <label>The guest gets it <select bind:value={later[device]}><option value={false}>now, while it runs</option><option value={true}>at its next start</option></select></label>
  {/if}
{/snippet}

{#if kind === "disk"}
  <Form button="Add the disk" send={addDisk} off={off || unconfirmed(disk)}>
    <label>The disk <select bind:value={hasData} onchange={() => (disk.typed = "")}><option value={false}>is new and empty</option><option value={true}>has data already</option></select></label>
    {#if !hasData}<label>Size in GiB <SizeField bind:value={size} /><small>Takes room only as it fills</small></label>{/if}
    <DiskPlaces bind:fields={disk} {hasData} />
    {@render moment("disk")}
  </Form>
{:else}
  <Form button="Add the adapter" send={addNic} off={off || (network ? "" : "The pool has no network.")}>
    <label>Network <select bind:value={() => network, (name) => (chosen = name)}>{#each networks as one (one.uuid)}<option>{one.name}</option>{/each}</select></label>
    {@render moment("nic")}
  </Form>
{/if}
