<!-- A field for a size, which repeats how the host reads it. -->
<script lang="ts">
  import { Reading } from "../api/reading.svelte";
  import { bytesOf } from "../api/sizes";
  import { size } from "../words/amounts";

  let { value = $bindable(), present = 0 }: { value: number | string; present?: number } = $props();
  const reading = new Reading(
    () => (value === "" ? null : ([value, present] as const)),
    (typed) => bytesOf(...typed),
  );
</script>

<input required autocomplete="off" maxlength="40" aria-invalid={reading.fault !== ""} bind:value />
<small aria-live="polite" class={{ wrong: reading.fault }}>
  {reading.fault || (reading.isFresh && reading.value ? `= ${size(reading.value)}` : "")}
</small>

<style>
  small {
    min-height: 1lh;
    color: var(--text);
  }
  .wrong {
    color: var(--bad);
  }
</style>
