<!-- Chooses the VMs of a failover. -->
<script lang="ts">
  import { afterTick } from "../checkboxes";

  let { vms, chosen = $bindable() }: { vms: { vm: string; words: string; isReady: boolean }[]; chosen: string[] } = $props();
  const names = $derived(vms.map(({ vm }) => vm));
</script>

<fieldset>
  <legend>VMs</legend>
  {#each vms as { vm, words, isReady } (vm)}
    <label>
      <input
        type="checkbox"
        value={vm}
        disabled={!isReady}
        bind:checked={() => chosen.includes(vm), (isOn) => (chosen = afterTick(names, chosen, vm, isOn))}
      /> <span><b>{vm}</b>: {words}</span>
    </label>
  {/each}
</fieldset>

<style>
  fieldset {
    grid-column: 1 / -1;
    margin: 0;
    padding: 0;
    border: 0;
  }
  fieldset label {
    display: flex;
    align-items: center;
    gap: 8px;
    padding: 4px 0;
    font-weight: inherit;
  }
  fieldset input {
    width: auto;
  }
</style>
