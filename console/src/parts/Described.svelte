<!-- What an exported VM will get, and what it will not get. -->
<script lang="ts">
  import type { DescribedVm } from "../api/types";
  import { said } from "../live/said";
  import { count, list, size } from "../words/amounts";
  import { deviceWords } from "../words/vm";

  const { vm }: { vm: DescribedVm } = $props();
  const devices = $derived({
    nic_model: vm.nic_model ?? (vm.windows ? "intel" : "virtio"),
    driver_cd: null,
    certificates_2023: false,
    extras: vm.extras,
  } as const);
</script>

<section role="status">
  <h2>Nothing is created yet. The VM will get:</h2>
  <p>
    {count(vm.vcpus, "processor")}, {size(vm.memory_mib * 1024 ** 2)} of memory and {vm.uefi ? "UEFI" : "BIOS"}. For {vm.windows
      ? "Windows"
      : "Linux"}: {deviceWords(devices, vm.windows)}.
  </p>
  <p>Disks: {list(vm.disks.map((disk) => size(disk.size_bytes))) || "none"}. It was on these networks: {list(vm.networks) || "none"}.</p>
  {#each vm.notes as note (note)}<p class="weak">{said(note)}</p>{/each}
</section>

<style>
  section {
    grid-column: 1 / -1;
  }
  p {
    margin-top: 10px;
  }
</style>
