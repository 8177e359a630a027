<!-- The backups of all VMs, their targets, the schedules, the drills and the standby site. -->
<script lang="ts">
  import BackupList from "../parts/BackupList.svelte";
  import BackupTargets from "../parts/BackupTargets.svelte";
  import Schedules from "../parts/Schedules.svelte";
  import Drills from "../parts/Drills.svelte";
  import Sites from "../parts/Sites.svelte";
  import Tabs from "../parts/Tabs.svelte";
  import { BACKUP_TABS } from "../places";
  import { lacks } from "../rights";
  import { router } from "../router.svelte";

  const tab = $derived(lacks("viewer") ? "" : (router.parts[1] ?? ""));
  /** A recovery key is shown only once, so it must outlast a look at another tab. */
  let keys = $state.raw<{ name: string; key: string }[]>([]);
</script>

<h1>Backups</h1>
<Tabs label="Parts of this page" page={["backups"]} tabs={lacks("viewer") ? BACKUP_TABS.slice(0, 1) : BACKUP_TABS} {tab} />
<div class="stack">
  {#if tab === "targets"}
    <BackupTargets bind:keys />
  {:else if tab === "schedules"}
    <Schedules />
  {:else if tab === "drills"}
    <Drills />
  {:else if tab === "standby"}
    <Sites />
  {:else}
    <BackupList />
  {/if}
</div>
