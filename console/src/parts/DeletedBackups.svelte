<!-- Deleted backups that their targets still have. It shows nothing while there are none. -->
<script lang="ts">
  import { api, ask } from "../api/client";
  import type { DeletedBackup, Vm } from "../api/types";
  import { connection } from "../live/connection.svelte";
  import { hindrance } from "../rights";
  import { when } from "../words/amounts";
  import { deletedBy, keptFor } from "../words/backups";
  import Ask from "./Ask.svelte";
  import Button from "./Button.svelte";
  import List from "./List.svelte";

  const { vm, version, changed }: { vm?: Vm; version: number; changed: () => void } = $props();
  const store = connection.store;
  /** A pool keeps up to 10,000 deleted backups. */
  const SHOWN_AT_ONCE = 50;

  let shown = $state(SHOWN_AT_ONCE);
  let all = $state.raw<DeletedBackup[]>([]);
  let loads = $state(0);
  let chosen = $state.raw<DeletedBackup | null>(null);
  const short = ({ id }: DeletedBackup) => id.slice(0, 8);

  $effect(() => {
    void version;
    // The list above names the fault if the pool does not answer. A pool of an earlier release has no such backups.
    void api()
      .GET("/v1/deleted-backups")
      .then(
        ({ data }) => {
          all = (data ?? []).filter((backup) => !vm || backup.vm_uuid === vm.uuid).reverse();
          loads += 1;
        },
        () => undefined,
      );
  });
  const undelete = (backup: DeletedBackup) => ({
    name: "Undelete it",
    text: `The backup of ${backup.vm} is listed again. It belongs to no schedule, so it stays until you delete it.`,
    command: `ev backup-undelete ${short(backup)}`,
    act: () => ask(api().POST("/v1/backups/{id}/undelete", { params: { path: { id: backup.id } } })),
  });
</script>

{#if all.length > 0}
  <h2>Deleted backups</h2>
  <List
    label="Deleted backups"
    version={loads + shown}
    load={() => Promise.resolve().then(() => all.slice(0, shown))}
    headings={["VM", "Taken", "Deleted", "Kept", ""]}
    empty="There are no deleted backups."
  >
    {#snippet row(backup: DeletedBackup)}
      <tr>
        <th scope="row">{backup.vm}</th>
        <td>
          {when(backup.taken, store.time)}<small>{short(backup)}</small>{#if backup.damaged}<b>Damaged: {backup.damaged}</b>{/if}
        </td>
        <td>{when(backup.deleted, store.time)}<small>{deletedBy(backup)}</small></td>
        <td>{keptFor(backup)}<small>in {backup.target}</small></td>
        <td><Button off={hindrance("administrator")} onclick={() => (chosen = backup)}>Undelete</Button></td>
      </tr>
    {/snippet}
  </List>
  {#if all.length > shown}<p><button class="button" onclick={() => (shown += SHOWN_AT_ONCE)}>Show older deleted backups</button></p>{/if}
{/if}
{#if chosen}
  <Ask
    help="ransomware#the-grace-period"
    title="Undelete the backup {short(chosen)}?"
    choices={[undelete(chosen)]}
    close={() => (chosen = null)}
    after={changed}
  />
{/if}

<style>
  td small {
    display: block;
  }
</style>
