<!-- A bar for each VM: its height says what would become of the VM. Orange and red mean less than its level promises. -->
<script lang="ts">
  import { merged, type Bar, type Outcome } from "../words/forecast";

  /** With more VMs, the bars have no gaps. Then one wide bar looks like many narrow ones, and the browser draws it much faster. */
  const WIDE_MAX = 24;
  const { outcomes }: { outcomes: Outcome[] } = $props();
  const areMany = $derived(outcomes.length > WIDE_MAX);
  const bars: Bar[] = $derived(areMany ? merged(outcomes) : outcomes.map((one) => ({ ...one, vms: 1 })));
</script>

<span class={{ many: areMany }} aria-hidden="true">
  {#each bars as bar, place (place)}<i class={[bar.fate, { less: bar.less, cut: bar.cutOff }]} style:flex-grow={areMany ? bar.vms : undefined}></i>{/each}
</span>

<style>
  span {
    display: inline-flex;
    gap: 3px;
  }
  .many {
    width: 130px;
    gap: 0;
  }
  .many i {
    flex: 1;
    width: auto;
    /* One VM among hundreds must be seen, too. */
    min-width: 2px;
    border-radius: 0;
  }
  i {
    --part: 100%;
    --colour: var(--calm);
    width: 8px;
    height: 22px;
    border-radius: 1.5px;
    background: linear-gradient(to top, var(--colour) var(--part), var(--glass) var(--part));
  }
  .restarts {
    --part: 52%;
  }
  .stops {
    --part: 20%;
    --colour: var(--text-2);
  }
  .cut {
    --part: 36%;
    --colour: var(--text-2);
  }
  .less {
    --colour: var(--warn-fill);
  }
  .stops.less {
    --colour: var(--bad);
  }
</style>
