<!-- Makes a disk of a VM larger, also while it runs. -->
<script lang="ts">
  import { untrack } from "svelte";
  import { api, ask } from "../api/client";
  import { pathOf } from "../api/names";
  import { bytesOf } from "../api/sizes";
  import type { Vm } from "../api/types";
  import { lacks } from "../rights";
  import { size } from "../words/amounts";
  import Form from "./Form.svelte";
  import SizeField from "./SizeField.svelte";

  const { vm, number }: { vm: Vm; number: number } = $props();
  /** A second click on `+10G` must not add that again. */
  const present = untrack(() => vm.disks.find((disk) => disk.index === number)?.size_bytes ?? 0);
  let wanted = $state<number | string>("");

  const grow = async () =>
    ask(api().POST("/v1/vms/{vm}/disks/grow", { ...pathOf(vm), body: { number, size_bytes: await bytesOf(wanted, present) } }));
</script>

<Form button="Make the disk larger" send={grow} off={lacks("administrator")}>
  <label>
    Its whole new size in GiB, or a growth from {size(present)} such as +10G <SizeField {present} bind:value={wanted} />
    <small>It can’t shrink again. Afterwards, make the partition and the file system larger in the guest</small>
  </label>
</Form>
