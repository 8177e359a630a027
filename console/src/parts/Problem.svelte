<!-- Why something was not done, and what to do about it: the pool's own words. -->
<script lang="ts">
  import type { ApiError } from "../api/types";
  import { said } from "../live/said";
  import Mark from "./Mark.svelte";

  const { problem }: { problem: ApiError } = $props();
</script>

<div role="alert">
  <Mark kind="bad" />
  <p><b>{said(problem.message)}</b> {problem.hint ? said(problem.hint) : ""}</p>
</div>

<style>
  div {
    display: flex;
    gap: 10px;
    padding: 10px 12px;
    border-radius: 7px;
    background: var(--bad-back);
    overflow-wrap: anywhere;
  }
  div > :global(svg) {
    margin-top: 2px;
  }
</style>
