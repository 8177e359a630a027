<!-- The level at which a VM is protected. -->
<script lang="ts">
  const { level }: { level: number } = $props();
</script>

<span>
  {#each [1, 2, 3] as step (step)}<i class={{ full: step <= level }}></i>{/each}
  <b>{level === 0 ? "Not protected" : `Level ${level}`}</b>
</span>

<style>
  span {
    display: inline-flex;
    align-items: flex-end;
    gap: 2px;
    white-space: nowrap;
  }
  i {
    width: 4px;
    height: 6px;
    margin-bottom: 4px;
    border-radius: 1px;
    background: var(--glass);
  }
  i:nth-child(2) {
    height: 9px;
  }
  i:nth-child(3) {
    height: 12px;
  }
  .full {
    background: var(--text-2);
  }
  b {
    margin-left: 5px;
    font-weight: 500;
    font-size: 14px;
  }
</style>
