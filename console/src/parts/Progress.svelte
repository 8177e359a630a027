<!-- How far something is. -->
<script lang="ts">
  const { part, label, calm = false }: { part: number | null; label: string; calm?: boolean } = $props();
  const percent = $derived(part === null ? undefined : Math.floor(100 * Math.min(1, part)));
</script>

<div role="progressbar" aria-label={label} aria-valuemin="0" aria-valuemax="100" aria-valuenow={percent} class={{ calm, unknown: part === null }}>
  <i style:width="{percent ?? 100}%"></i>
</div>

<style>
  div {
    height: 6px;
    margin: 6px 0;
    border-radius: 3px;
    background: var(--glass);
    overflow: hidden;
  }
  i {
    display: block;
    height: 100%;
    border-radius: 3px;
    background: var(--warn-fill);
  }
  .calm i {
    background: var(--text-3);
  }
  .unknown i {
    opacity: 0.35;
  }
</style>
