<!-- Links to the parts of a page. The first tab has an empty path. -->
<script lang="ts">
  import { to } from "../router.svelte";

  const { label, page, tabs, tab }: { label: string; page: string[]; tabs: readonly (readonly [string, string])[]; tab: string } = $props();
</script>

<nav aria-label={label}>
  {#each tabs as [path, title] (path)}
    <a href={to(...page, ...(path ? [path] : []))} aria-current={tab === path ? "page" : undefined}>{title}</a>
  {/each}
</nav>

<style>
  nav {
    display: flex;
    flex-wrap: wrap;
    gap: 0 clamp(14px, 4vw, 22px);
    margin: 16px 0;
    border-bottom: 1px solid var(--border);
  }
  nav a {
    padding: 8px 0 9px;
    color: var(--text-2);
    text-decoration: none;
    border-bottom: 2px solid transparent;
  }
  nav a[aria-current] {
    color: var(--text);
    font-weight: 620;
    border-color: var(--text);
  }
</style>
