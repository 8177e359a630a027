<!-- What Evenkeel is doing now, with what it is good for. -->
<script lang="ts">
  import { connection } from "../live/connection.svelte";
  import { to } from "../router.svelte";
  import { work } from "../words/work";
  import Progress from "./Progress.svelte";

  const FIRST = 6;
  const store = connection.store;
  const all = $derived(work(store.vms, store.jobs));
</script>

<ul>
  {#each all.slice(0, FIRST) as one (one.key)}
    <li>
      <p><span>{#if one.vm}<a href={to("vms", one.vm)}>{one.vm}</a>{/if} {one.what}</span><span class="left">{one.left}</span></p>
      <Progress part={one.part} label="{one.vm ?? ''} {one.what}" calm={one.calm} />
      <small>{one.words}</small>
    </li>
  {:else}
    <li class="quiet">Nothing.{store.vms.every((vm) => vm.health === "good") ? " All replicas are whole." : ""}</li>
  {/each}
</ul>
{#if all.length > FIRST}<p class="quiet">and {all.length - FIRST} more</p>{/if}

<style>
  ul {
    display: grid;
    gap: 13px;
  }
  li {
    overflow-wrap: anywhere;
  }
  li p {
    display: flex;
    justify-content: space-between;
    gap: 10px;
  }
  a {
    font-weight: 620;
  }
  .left {
    color: var(--text-2);
    white-space: nowrap;
  }
</style>
