<!-- What each member runs, and the upgrade of the pool. -->
<script lang="ts">
  import { headingsOfCards } from "../cards";
  import { connection } from "../live/connection.svelte";
  import { hindrance } from "../rights";
  import { count, when } from "../words/amounts";
  import Button from "./Button.svelte";
  import JobHere from "./JobHere.svelte";
  import Mark from "./Mark.svelte";
  import Scroll from "./Scroll.svelte";
  import Upgrade from "./Upgrade.svelte";

  const store = connection.store;
  const versions = $derived(store.pool?.versions ?? []);
  const job = $derived(store.jobs.filter((one) => one.kind === "upgrade-pool").sort((one, other) => other.number - one.number)[0]);
  const off = $derived(hindrance("administrator"));
  let isPlanning = $state(false);
</script>

{#if versions.length}
  <header>
    <h2>Versions</h2>
    {#if job?.state !== "under-way"}
      <Button {off} onclick={() => (isPlanning = true)}>{job?.state === "failed" ? "Continue the upgrade" : "Look for upgrades"}</Button>
    {/if}
  </header>
  {#if job}<JobHere number={job.number} />{/if}
  <section>
    <Scroll label="Versions of the members">
      <table class="cards" style={headingsOfCards(["", "Updates", "Evenkeel", "QEMU", "Linux", "Runs old code"])}>
        <thead><tr><th>Member</th><th>Updates</th><th>Evenkeel</th><th>QEMU</th><th>Linux</th><th>Runs old code</th></tr></thead>
        <tbody>
          {#each versions as one (one.member)}
            <tr>
              <th scope="row">{one.member}</th>
              <td>
                {#if one.updates?.count}
                  <Mark kind="part" size={14} /> {one.updates.is_incomplete ? "at least " : ""}{count(one.updates.count, "package")}
                {:else}
                  {one.updates && !one.updates.is_incomplete ? "none" : "unknown"}
                {/if}
                {#if one.updates}<small>
                    {one.updates.is_incomplete ? "apt lacked lists" : "looked"}
                    {when(one.updates.looked, store.time)}
                  </small>{/if}
              </td>
              <td>{one.evenkeel ?? "–"}</td>
              <td>{one.qemu ?? "–"}</td>
              <td>{one.linux ?? "–"}</td>
              <td>
                {#each one.old_code as what (what)}<div><Mark kind="part" size={14} /> {what}</div>{:else}{one.linux
                    ? "nothing"
                    : "–"}{/each}
              </td>
            </tr>
          {/each}
        </tbody>
      </table>
    </Scroll>
  </section>
{/if}
{#if isPlanning}<Upgrade close={() => (isPlanning = false)} />{/if}

<style>
  header {
    display: flex;
    align-items: center;
    justify-content: space-between;
    gap: 10px;
    margin: 20px 0 8px;
  }
  section {
    margin-bottom: 16px;
  }
</style>
