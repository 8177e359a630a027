<!-- What the pool answered: why it has not done something, or its notes and the jobs that it has begun. -->
<script lang="ts">
  import type { Attempt } from "../api/attempt.svelte";
  import { said } from "../live/said";
  import JobHere from "./JobHere.svelte";
  import Mark from "./Mark.svelte";
  import Problem from "./Problem.svelte";

  const { attempt }: { attempt: Attempt } = $props();
</script>

{#if attempt.problem}<Problem problem={attempt.problem} />{/if}
<div role="status">
  {#each attempt.done?.notes ?? [] as note, place (place)}<p><Mark kind={attempt.jobs.length ? "off" : "good"} /> {said(note)}</p>{/each}
</div>
{#each attempt.jobs as number (number)}<JobHere {number} />{/each}

<style>
  p {
    overflow-wrap: anywhere;
  }
</style>
