<!-- What each failure would do to the VMs. A click lists them with the reasons. -->
<script lang="ts">
  import { connection } from "../live/connection.svelte";
  import { to } from "../router.svelte";
  import { clock } from "../words/amounts";
  import { FATES, forClients, tally, type Failure } from "../words/forecast";
  import AllHostsLost from "./AllHostsLost.svelte";
  import Bars from "./Bars.svelte";
  import Icon from "./Icon.svelte";

  const FIRST = 6;
  const { rows }: { rows: Failure[] } = $props();
  /** Of VMs to which nothing bad happens, only so many are named. */
  const NAMED_MAX = 5;

  let chosen = $state<string | null>(null);
  let showsAll = $state(false);
  const shown = $derived(showsAll ? rows : rows.slice(0, FIRST));
</script>

<header>
  <h2>{connection.isLive ? "If it fails now" : `If it had failed at ${clock(connection.store.time)}`}</h2>
  <p>
    <span><i></i> continues</span><span><i class="restarts"></i> restarts</span><span><i class="stops"></i> stops</span>
    <span><i class="restarts less"></i> less than its level promises</span>
  </p>
</header>
<ul>
  {#each shown as row (row.key)}
    {const isOpen = $derived(chosen === row.key)}
    <li>
      <button aria-expanded={isOpen} onclick={() => (chosen = isOpen ? null : row.key)}>
        <span class="name"><b>{row.title}</b><small>{row.what}</small></span>
        <Bars outcomes={row.outcomes} />
        <span class="words">
          {#each tally(row.outcomes) as part, place (part.fate)}{place ? ", " : ""}<span class={[part.fate, { less: part.less }]}>{part.words}</span>{:else}no VM is to run{/each}
        </span>
        <span class={["arrow", { isOpen }]}><Icon name="down" size={16} /></span>
      </button>
      {#if isOpen}
        <dl>
          {#each Object.entries(FATES) as [fate, title] (fate)}
            {const found = $derived(row.outcomes.filter((one) => forClients(one) === fate))}
            {#if found.length}
              <dt>{title}</dt>
              <dd>
                {#each fate === "continues" ? found.slice(0, NAMED_MAX) : found as one (one.vm)}
                  <p><a href={to("vms", one.name)}>{one.name}</a>: {one.why}{one.until && one.fate === "stops" ? `. So it is until ${one.until}` : ""}</p>
                {/each}
                {#if fate === "continues" && found.length > NAMED_MAX}<p>and {found.length - NAMED_MAX} more</p>{/if}
              </dd>
            {/if}
          {/each}
        </dl>
      {/if}
    </li>
  {:else}
    <li class="empty">Nobody can tell now: the pool has no master.</li>
  {/each}
</ul>
{#if connection.store.vms.length}<AllHostsLost />{/if}
{#if rows.length > FIRST}
  <p class="more"><button class="button" onclick={() => (showsAll = !showsAll)}>{showsAll ? "Show fewer" : `Show all ${rows.length}`}</button></p>
{/if}

<style>
  header {
    display: flex;
    flex-wrap: wrap;
    justify-content: space-between;
    gap: 4px 20px;
    padding: 14px 18px 11px;
  }
  header p {
    display: flex;
    flex-wrap: wrap;
    gap: 2px 12px;
    font-size: 13px;
    color: var(--text-3);
  }
  header span {
    display: inline-flex;
    align-items: center;
    gap: 5px;
  }
  header i {
    --part: 100%;
    --colour: var(--calm);
    width: 6px;
    height: 14px;
    border-radius: 1px;
    background: linear-gradient(to top, var(--colour) var(--part), var(--glass) var(--part));
  }
  header .restarts {
    --part: 52%;
  }
  header .stops {
    --part: 22%;
    --colour: var(--text-2);
  }
  header .less {
    --colour: var(--warn-fill);
  }
  li {
    border-top: 1px solid var(--hair);
  }
  li > button {
    display: grid;
    grid-template-columns: minmax(0, 1fr) auto minmax(130px, 206px) 16px;
    align-items: center;
    gap: 14px;
    width: 100%;
    padding: 10px 18px;
    font: inherit;
    color: inherit;
    text-align: left;
    background: none;
    border: 0;
    cursor: pointer;
  }
  li > button:hover {
    background: var(--sunken);
  }
  li > button:focus-visible {
    outline-offset: -2px;
  }
  .name {
    overflow-wrap: anywhere;
  }
  .name small {
    display: block;
  }
  .words {
    color: var(--text-2);
    font-size: 14px;
  }
  .words .stops,
  .words .restarts {
    font-weight: 620;
  }
  .words .less {
    color: var(--warn);
  }
  .words .stops.less {
    color: var(--bad);
  }
  .arrow {
    color: var(--text-3);
  }
  .isOpen {
    transform: rotate(180deg);
  }
  dl {
    display: grid;
    grid-template-columns: 74px minmax(0, 1fr);
    gap: 8px 10px;
    padding: 2px 18px 14px;
    font-size: 14px;
  }
  dt {
    font-weight: 620;
  }
  dd {
    color: var(--text-2);
    overflow-wrap: anywhere;
  }
  dd a {
    color: var(--text);
    font-weight: 620;
  }
  .more {
    padding: 10px 18px 14px;
    border-top: 1px solid var(--hair);
  }
  @media (max-width: 760px) {
    li > button {
      grid-template-columns: minmax(0, 1fr) auto 16px;
    }
    .words {
      grid-column: 1 / 3;
      grid-row: 2;
    }
    dl {
      grid-template-columns: 1fr;
      gap: 2px;
    }
    dd {
      margin-bottom: 8px;
    }
  }
</style>
