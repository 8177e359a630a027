<!-- Inserts a CD into a drive of a VM or ejects it, and says whether the next start boots from it. -->
<script lang="ts">
  import { untrack } from "svelte";
  import { api, ask } from "../api/client";
  import { chosenCd } from "../api/library";
  import { pathOf } from "../api/names";
  import { Transfer } from "../api/transfer.svelte";
  import type { Done, LibraryFile, Vm } from "../api/types";
  import { lacks } from "../rights";
  import { cdIn } from "../words/vm";
  import CdFields from "./CdFields.svelte";
  import Form from "./Form.svelte";
  import Sending from "./Sending.svelte";

  const { vm }: { vm: Vm } = $props();
  const atNextStart = (isSecond: boolean): LibraryFile | null | undefined => (isSecond ? (vm.next_devices ?? vm.devices)?.driver_cd : cdIn(vm.next_boot ?? vm.boot));
  const hasFirst = untrack(() => vm.boot.from !== "kernel");

  let isSecond = $state(!hasFirst);
  let hash = $state(untrack(() => atNextStart(isSecond)?.blake3 ?? ""));
  let files = $state.raw<FileList | null>(null);
  let wantsBoot = $state(untrack(() => vm.next_boot?.from === "iso-once"));
  let when = $state<"now" | "forced" | "next-start">("now");
  const transfer = new Transfer();
  const isChosen = $derived(hash !== "" || (files?.length ?? 0) > 0);
  const boots = $derived(wantsBoot && isChosen && !isSecond);
  const inserted = $derived(vm.power === "off" ? atNextStart(isSecond) : isSecond ? vm.devices?.driver_cd : cdIn(vm.boot));

  function chooseDrive(second: boolean): void {
    [isSecond, hash] = [second, atNextStart(second)?.blake3 ?? ""];
  }

  async function change(): Promise<Done | null> {
    const chosen = await transfer.make(async (tell, signal) => ({ iso: await chosenCd(files, hash, tell, signal) }));
    if (!chosen) return null;
    const cd = chosen.iso ? { iso: chosen.iso } : "none";
    // A pool master of an earlier version does not know the time.
    const time = when === "now" ? undefined : when;
    if (isSecond) return ask(api().PUT("/v1/vms/{vm}/devices", { ...pathOf(vm), body: { nic_model: null, driver_cd: cd, ...(time && { driver_cd_when: time }) } }));
    return ask(api().PUT("/v1/vms/{vm}/cd", { ...pathOf(vm), body: { cd, boot_once: boots, ...(time && { when: time }) } }));
  }
</script>

<Form button={isChosen ? "Insert the CD" : "Eject the CD"} send={change} off={lacks("administrator")}>
  <label>
    Drive
    <select bind:value={() => isSecond, chooseDrive}>
      {#if hasFirst}<option value={false}>first</option>{/if}
      <option value={true}>second, for drivers</option>
    </select>
    <small>{inserted ? `It has ${inserted.name}` : "It has no CD"}</small>
  </label>
  {#key isSecond}<CdFields bind:hash bind:files />{/key}
  {#if !isSecond}
    <label>
      The next start boots from
      <select bind:value={wantsBoot} disabled={!isChosen}>
        <option value={false}>its disk</option>
        <option value={true}>the CD, this once</option>
      </select>
      <small>While the disk is empty, it always boots from the CD</small>
    </label>
  {/if}
  {#if vm.power !== "off" && !boots}
    <label>
      When
      <select bind:value={when}>
        <option value="now">now</option>
        <option value="forced">now, by force</option>
        <option value="next-start">at the next start</option>
      </select>
      {#if when === "forced"}<small>Programs that read the present CD get errors</small>{/if}
      {#if vm.level === 3 && when !== "next-start"}<small>The standby then needs the guest's memory again. Until it has that, the VM is not fully protected</small>{/if}
    </label>
  {/if}
</Form>
<Sending {transfer} />
