<!-- How far the files of a form are. The person can cancel it. -->
<script lang="ts">
  import type { Transfer } from "../api/transfer.svelte";
  import Progress from "./Progress.svelte";

  const { transfer }: { transfer: Transfer } = $props();
  // What follows must not happen on another page, or in the name of another person.
  $effect(() => () => transfer.cancel());
</script>

{#if transfer.progress}
  {const { part, what } = $derived(transfer.progress)}
  <div class="panel" role="status">
    <Progress {part} label={what} />
    <p>{what}. {Math.floor(part * 100)} % are done. Leave this page open until it has finished.</p>
    <button class="button" type="button" onclick={() => transfer.cancel()}>Cancel</button>
  </div>
{/if}

<style>
  div {
    margin-top: 16px;
  }
</style>
