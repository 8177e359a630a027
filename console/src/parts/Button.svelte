<!-- A button for an action, or a link to where that is done. If this console can only look at the pool, it opens the pool's own console at the same place. -->
<script lang="ts">
  import type { Snippet } from "svelte";
  import { connection } from "../live/connection.svelte";
  import { session } from "../session.svelte";

  interface Props {
    /** Why it is not possible now; empty if it is. `undefined`: it changes nothing in the pool. */
    off?: string;
    first?: boolean;
    danger?: boolean;
    /** The text contains a name, which can be long. */
    named?: boolean;
    href?: string;
    onclick?: () => void;
    children: Snippet;
  }
  const { off, first = false, danger = false, named = false, href, onclick, children }: Props = $props();
</script>

{#if off === "" && session.onlyLooks}
  <a class={["button", { first, danger, named }]} href={connection.there(href)} target="_blank" rel="noreferrer" title="Opens the console of {session.pool} itself">
    {@render children()}
  </a>
{:else if href !== undefined}
  <a class={["button", { first, danger, named }]} {href}>{@render children()}</a>
{:else}
  <button class={["button", { first, danger, named }]} type="button" disabled={!!off} title={off || undefined} {onclick}>{@render children()}</button>
{/if}
