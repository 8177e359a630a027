<!-- Disks and network adapters of a VM, each with a button that removes it. Removed disks can be restored while their files are kept. -->
<script lang="ts">
  import { api, ask } from "../api/client";
  import { pathOf } from "../api/names";
  import type { Vm } from "../api/types";
  import { deletedKeptFor } from "../api/vms";
  import { connection } from "../live/connection.svelte";
  import { hindrance } from "../rights";
  import { router } from "../router.svelte";
  import { session } from "../session.svelte";
  import { capital, size, when } from "../words/amounts";
  import { presenceWords, removals, type Device } from "../words/hardware";
  import { quoted } from "../words/quoted";
  import { placesOf } from "../words/storages";
  import { diskName, isOfFirmware } from "../words/vm";
  import Ask from "./Ask.svelte";
  import Button from "./Button.svelte";
  import Scroll from "./Scroll.svelte";

  const { vm }: { vm: Vm } = $props();
  const store = connection.store;
  let removed = $state.raw<{ device: Device; number: number } | null>(null);
  /** A disk that was removed earlier, and whether its files are deleted now. */
  let kept = $state.raw<{ number: number; isPurged: boolean } | null>(null);
  const off = $derived(hindrance("administrator"));

  /** For how long a removed disk is kept, in seconds. Until the pool has said it, the worst is assumed. */
  let keptFor = $state(0);
  $effect(() => {
    if (removed?.device === "disk") void deletedKeptFor().then((seconds) => (keptFor = seconds));
  });

  const choices = (device: Device, number: number) =>
    removals(vm, device, number, keptFor).map(({ atNextStart, ...choice }) => {
      const which = { params: { ...pathOf(vm).params, query: { number, at_next_start: atNextStart } } };
      return { ...choice, act: () => (device === "disk" ? ask(api().DELETE("/v1/vms/{vm}/disks", which)) : ask(api().DELETE("/v1/vms/{vm}/nics", which))) };
    });
  const restoring = (number: number, atNextStart: boolean) => ({
    name: atNextStart ? "Restore it at the next start" : "Restore it",
    text: `The VM has the disk again${atNextStart ? " from its next start on" : ""}, with all its data.`,
    command: `ev disk-restore ${quoted(vm.name)} ${number}${atNextStart ? " --at-next-start" : ""}`,
    act: () => ask(api().POST("/v1/vms/{vm}/removed-disks", { ...pathOf(vm), body: { number, at_next_start: atNextStart } })),
  });
  /** Some guests, such as Windows, can't get a disk while they run. */
  const restorings = (number: number) => (vm.power === "off" ? [false] : [false, true]).map((atNextStart) => restoring(number, atNextStart));
  const purging = (number: number) => ({
    name: "Delete its files",
    text: "The space is free at once. Nothing can restore the disk.",
    command: `ev disk-purge ${quoted(vm.name)} ${number}`,
    danger: true,
    act: () => ask(api().DELETE("/v1/vms/{vm}/removed-disks", { params: { ...pathOf(vm).params, query: { number } } })),
  });
</script>

<Scroll label="Disks and network adapters of {vm.name}">
  <table class="facts">
    <tbody>
      {#each vm.disks as disk (disk.uuid)}
        <tr>
          <th scope="row">{capital(diskName(disk))}</th>
          <td>{size(disk.size_bytes)} <small>on {placesOf(disk)} {presenceWords(disk.presence)}</small></td>
          <td>{#if !isOfFirmware(disk)}{#if !session.pool}<Button {off} onclick={() => router.choose({ do: "grow", disk: String(disk.index) })}>Make larger</Button>{/if} <Button {off} onclick={() => (removed = { device: "disk", number: disk.index })}>Remove</Button>{/if}</td>
        </tr>
      {/each}
      {#each vm.removed_disks as disk (disk.uuid)}
        <tr>
          <th scope="row">Removed disk {disk.index}</th>
          <td>{size(disk.size_bytes)} <small>kept until {disk.is_only_copy ? "you remove it" : when(disk.kept_until, store.time)}</small></td>
          <td>
            <Button {off} onclick={() => (kept = { number: disk.index, isPurged: false })}>Restore</Button>
            <Button danger {off} onclick={() => (kept = { number: disk.index, isPurged: true })}>Remove for good</Button>
          </td>
        </tr>
      {/each}
      {#each vm.nics as nic (nic.mac)}
        <tr>
          <th scope="row">Network {nic.network}</th>
          <td><code>{nic.mac}</code> <small>bridge {nic.bridge} {presenceWords(nic.presence)}</small></td>
          <td><Button {off} onclick={() => (removed = { device: "nic", number: nic.index })}>Remove</Button></td>
        </tr>
      {/each}
    </tbody>
  </table>
</Scroll>
{#if removed}
  <Ask
    help="hardware#remove-a-disk"
    title={removed.device === "disk" ? `Remove disk ${removed.number} of ${vm.name}?` : `Remove a network adapter of ${vm.name}?`}
    choices={choices(removed.device, removed.number)}
    mustType={removed.device === "disk" && keptFor === 0 ? vm.name : ""}
    close={() => (removed = null)}
  />
{:else if kept}
  {const { number, isPurged } = $derived(kept)}
  <Ask
    help="hardware#remove-a-disk"
    title={isPurged ? `Delete the files of disk ${number} of ${vm.name}?` : `Restore disk ${number} of ${vm.name}?`}
    choices={isPurged ? [purging(number)] : restorings(number)}
    mustType={isPurged ? vm.name : ""}
    close={() => (kept = null)}
  />
{/if}
