<!-- Lists the keys of the console. -->
<script lang="ts">
  import { PAGES } from "../places";
  import Dialog from "./Dialog.svelte";

  const { close }: { close: () => void } = $props();
  const KEYS = [
    ["Ctrl K", "Find a VM, a host, a page, or what you want to do"],
    ...PAGES.map(({ letter, name }) => [`g ${letter}`, name] as const),
    ["/", "Search within this page"],
    ["?", "These keys"],
    ["Ctrl ]", "Give the keyboard back to this page, in a serial line"],
    ["Esc", "Close"],
  ] as const;
</script>

<Dialog help="console#keys" title="Keys" {close} isDone>
  <dl>
    {#each KEYS as [key, what] (key)}<dt><kbd>{key}</kbd></dt><dd>{what}</dd>{/each}
  </dl>
</Dialog>

<style>
  dl {
    display: grid;
    grid-template-columns: auto minmax(0, 1fr);
    gap: 6px 16px;
  }
  kbd {
    font-family: var(--mono);
    font-size: 13px;
  }
</style>
