<!-- What the pool answered: why it has not done something, or what to know now that it does. -->
<script lang="ts">
  import type { Attempt } from "../api/attempt.svelte";
  import { said } from "../live/said";
  import Mark from "./Mark.svelte";
  import Problem from "./Problem.svelte";

  const { attempt }: { attempt: Attempt } = $props();
</script>

{#if attempt.problem}<Problem problem={attempt.problem} />{/if}
<div role="status">
  {#each attempt.done?.notes ?? [] as note, place (place)}<p><Mark kind="good" /> {said(note)}</p>{/each}
</div>

<style>
  p {
    overflow-wrap: anywhere;
  }
</style>
