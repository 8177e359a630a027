<!-- A list that is not part of the stream. It is asked for when it is shown, and again after each change. -->
<script lang="ts" generics="T">
  import type { Snippet } from "svelte";
  import { act } from "../api/act.svelte";
  import { Attempt } from "../api/attempt.svelte";
  import { headingsOfCards } from "../cards";
  import Problem from "./Problem.svelte";
  import Scroll from "./Scroll.svelte";

  const { label, load, version = 0, headings, empty, row }: { label: string; load: () => Promise<T[]>; version?: number; headings: string[]; empty: string; row: Snippet<[T]> } = $props();
  let items = $state.raw<T[] | null>(null);
  const attempt = new Attempt();

  $effect(() => {
    void version;
    void attempt.make(async () => (items = await act(load)));
  });
</script>

{#if attempt.problem}<Problem problem={attempt.problem} />{/if}
{#if items}
  <Scroll label={label}>
    <table class={["cards", { acts: headings.at(-1) === "" }]} style={headingsOfCards(headings)}>
      <thead><tr>{#each headings as heading, place (place)}<th>{#if heading}{heading}{:else}<span class="unseen">Actions</span>{/if}</th>{/each}</tr></thead>
      <tbody>
        {#each items as item, place (place)}{@render row(item)}{:else}<tr><td class="empty" colspan={headings.length}>{empty}</td></tr>{/each}
      </tbody>
    </table>
  </Scroll>
{:else if attempt.isBusy}
  <p class="quiet" role="status">Asking the pool …</p>
{/if}

<style>
  /* Only a word that is longer than this is broken. */
  table :global(td:not(.empty)) {
    max-width: 28ch;
  }
  .acts :global(td:last-child:not(.empty)) {
    max-width: none;
    text-align: right;
  }
  /* Buttons can wrap. */
  .acts :global(td:last-child button) {
    margin-block: 2px;
  }
  table :global(tbody th) {
    color: var(--text);
    font-size: inherit;
    font-weight: 620;
  }
</style>
