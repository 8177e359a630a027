<!-- The last line of the forecast: what backups and standby sites would leave of each VM. A click lists the VMs. -->
<script lang="ts">
  import { connection } from "../live/connection.svelte";
  import { to } from "../router.svelte";
  import { copyWords, isCopyHere } from "../words/copies";
  import { allHostsLost, backupWords, bootWords, recoveryMark, recoveryTally, standbyTally, worstFirst } from "../words/recovery";
  import Icon from "./Icon.svelte";
  import Mark from "./Mark.svelte";

  const store = connection.store;
  let isOpen = $state(false);
  const own = $derived(store.vms.filter((vm) => !isCopyHere(vm)));
</script>

<div>
  <button aria-expanded={isOpen} onclick={() => (isOpen = !isOpen)}>
    <span><b>{allHostsLost(store.hosts.length)}</b><small>by fire, theft or ransomware</small></span>
    <span class="words">
      {#each [...standbyTally(own, store.time), ...recoveryTally(own)] as part (part.words)}<span>
          <Mark kind={part.kind} size={14} />
          {part.words}
        </span>{/each}
      {#if own.length < store.vms.length}<span><Mark kind="off" size={14} /> The copies for other sites are lost</span>{/if}
    </span>
    <span class={["arrow", { isOpen }]}><Icon name="down" size={16} /></span>
  </button>
  {#if isOpen}
    <ul>
      {#each worstFirst(own) as vm (vm.uuid)}
        <li>
          <Mark kind={recoveryMark(vm)} size={14} />
          <a href={to("vms", vm.name)}>{vm.name}</a>: {backupWords(vm, store.time)}.
          {#if vm.last_backup}{bootWords(vm, store.time)}.{/if}
          {(vm.sites?.copies ?? []).map((copy) => `On ${copy.site}: ${copyWords(copy, store.time)}.`).join(" ")}
        </li>
      {/each}
    </ul>
  {/if}
</div>

<style>
  div {
    border-top: 1px solid var(--hair);
  }
  button {
    display: grid;
    grid-template-columns: minmax(0, 1fr) auto 16px;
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
  button:hover {
    background: var(--sunken);
  }
  button:focus-visible {
    outline-offset: -2px;
  }
  small,
  .words span {
    display: block;
  }
  .words,
  ul {
    color: var(--text-2);
    font-size: 14px;
  }
  .words {
    min-width: 206px;
  }
  .arrow {
    color: var(--text-3);
  }
  .isOpen {
    transform: rotate(180deg);
  }
  ul {
    display: grid;
    gap: 4px;
    padding: 2px 18px 14px;
    overflow-wrap: anywhere;
  }
  a {
    color: var(--text);
    font-weight: 620;
  }
  @media (max-width: 760px) {
    button {
      grid-template-columns: minmax(0, 1fr) 16px;
    }
    .words {
      grid-column: 1 / 3;
      grid-row: 2;
    }
  }
</style>
