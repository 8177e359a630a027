<!-- Searches the whole text of the manual, in the browser. -->
<script lang="ts">
  import MiniSearch, { type SearchResult } from "minisearch";
  import { sections, titleOf, type Section } from "./sections";

  const SHOWN = 12;
  const EXCERPT = 160;
  let words = $state("");
  let index: Promise<MiniSearch<Section>> | undefined;

  async function load(): Promise<MiniSearch<Section>> {
    const fields = ["page", "heading", "text"];
    const all = new MiniSearch<Section>({ fields, storeFields: fields });
    all.addAll(await sections());
    return all;
  }
  async function find(words: string): Promise<(Section & SearchResult)[]> {
    const boostDocument = (id: string) => (id.includes("/user/") ? 3 : 1);
    const found = (await (index ??= load())).search(words, {
      prefix: true,
      fuzzy: 0.1,
      combineWith: "AND",
      boost: { heading: 4 },
      boostDocument,
    });
    return found.slice(0, SHOWN) as (Section & SearchResult)[];
  }
  function excerpt({ text, terms }: Section & SearchResult): string {
    const begin = text.lastIndexOf(" ", text.toLowerCase().indexOf(terms[0] ?? "") - EXCERPT / 4) + 1;
    return `${begin ? "… " : ""}${text.slice(begin, begin + EXCERPT)} …`;
  }
</script>

<input type="search" aria-label="Search the manual" placeholder="Search the manual" maxlength="100" bind:value={words} />
{#if words.trim()}
  <ul class="panel" aria-live="polite">
    {#await find(words) then found}
      {#each found as one (one.id)}
        <li><a href={one.id} onclick={() => setTimeout(() => (words = ""))}>{titleOf(one)}</a><small>{excerpt(one)}</small></li>
      {:else}
        <li>No section has all these words.</li>
      {/each}
    {:catch}
      <li>The host does not answer. Load this page again.</li>
    {/await}
  </ul>
{/if}

<style>
  input {
    width: 100%;
  }
  ul {
    position: absolute;
    z-index: 1;
    width: 100%;
    box-shadow: 0 8px 24px rgb(0 0 0 / 25%);
  }
  li {
    display: grid;
    padding-block: 5px;
  }
  a {
    min-height: 24px;
    font-weight: 620;
  }
</style>
