<!-- A VM as two vessels, one for each of its hosts: the dark one runs it, the other one holds a copy. Level means safe. -->
<script lang="ts">
  import type { Vm } from "../api/types";
  import { fillings } from "../words/vessels";

  const { vm, size = 28 }: { vm: Vm; size?: number } = $props();
  const both = $derived(fillings(vm));
</script>

<svg width={size} height={size} viewBox="0 0 24 24" role="img" aria-label={both.words}>
  {#each both.vessels as vessel, place (place)}
    {const x = $derived(place === 0 ? 1 : 13)}
    {#if vessel.role === "none"}
      <rect class="none" {x} y="2" width="10" height="20" rx="2" />
    {:else}
      <rect class="glass" {x} y="1" width="10" height="22" rx="2" />
      <rect class={vessel.role} {x} y={23 - 22 * vessel.part} width="10" height={22 * vessel.part} rx="2" />
    {/if}
  {/each}
</svg>

<style>
  svg {
    flex: none;
  }
  .glass {
    fill: var(--glass);
  }
  .active {
    fill: var(--active);
  }
  .standby {
    fill: var(--good);
  }
  .filling {
    fill: var(--warn-fill);
  }
  .none {
    fill: none;
    stroke: var(--border);
    stroke-width: 1.5;
    stroke-dasharray: 2.5 2.5;
  }
</style>
