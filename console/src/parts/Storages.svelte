<!-- The folders in which the hosts keep replicas. More can be added. -->
<script lang="ts">
  import { api, ask } from "../api/client";
  import { connection } from "../live/connection.svelte";
  import { hindrance, lacks } from "../rights";
  import { session } from "../session.svelte";
  import { quoted } from "../words/quoted";
  import { DEFAULT_STORAGE, roomOf } from "../words/storages";
  import Ask from "./Ask.svelte";
  import Button from "./Button.svelte";
  import Fold from "./Fold.svelte";
  import Form from "./Form.svelte";
  import List from "./List.svelte";
  import Mark from "./Mark.svelte";

  /** A storage that goes away, returns or becomes full changes the alerts. */
  const alerts = $derived(connection.store.alerts.filter((alert) => alert.kind?.startsWith("storage-")).length);
  /** How often this page has added or removed one. */
  let changes = $state(0);
  let name = $state("");
  let path = $state("");
  /** Empty: all hosts. */
  let host = $state("");
  let removed = $state.raw<Row | null>(null);

  async function load() {
    const storages = await ask(api().GET("/v1/storages"));
    return storages.flatMap(({ name, folders }) => folders.map((folder) => ({ name, ...folder })));
  }
  type Row = Awaited<ReturnType<typeof load>>[number];

  async function add() {
    const done = await ask(api().PUT("/v1/storages/{storage}", { params: { path: { storage: name } }, body: { path, host: host || null } }));
    changes += 1;
    // If a file system is not mounted, the fields keep their text. The person can mount it and send the form again.
    if (!done.notes.length) name = path = "";
    return done;
  }
  const removal = ({ name, host }: Row) => ({
    name: "Remove it",
    text: `VMs can no longer use the storage on ${host}. Its folder stays, with everything in it. The pool refuses this while VMs have disks there.`,
    command: `ev storage-remove ${quoted(name)} --host ${quoted(host)}`,
    danger: true,
    act: async () => {
      const done = await ask(api().DELETE("/v1/storages/{storage}", { params: { path: { storage: name }, query: { host } } }));
      changes += 1;
      return done;
    },
  });
</script>

<!-- Somebody who may see only single VMs can't see the storages. -->
{#if !lacks("viewer")}
  <h2>Storages</h2>
  <p class="quiet">The disks of VMs are in these folders.</p>
  <List label="Storages" version={alerts + changes} {load} headings={["Name", "Host", "Folder", "Room", ""]} empty="The pool has no hosts.">
    {#snippet row(one: Row)}
      <tr>
        <th scope="row">{one.name}</th>
        <td>{one.host}</td>
        <td><code>{one.path ?? ""}</code></td>
        <td>{#if one.away}<Mark kind="bad" size={14} /> Away: {one.away}{:else}{roomOf(one)}{/if}</td>
        <td>{#if one.name !== DEFAULT_STORAGE}<Button danger off={hindrance("administrator")} onclick={() => (removed = one)}>Remove</Button>{/if}</td>
      </tr>
    {/snippet}
  </List>
  {#if !session.pool}
    <div>
      <Fold title="Add a storage">
        <Form button="Add the storage" send={add} off={lacks("administrator")}>
          <label>Name <input required autocomplete="off" bind:value={name} /><small>With the name of a storage that exists, it gets another folder or a new drive</small></label>
          <label>Folder <input required placeholder="/srv/fast" bind:value={path} /><small>Mount its file system first. Only root may write to the folder</small></label>
          <label>On <select bind:value={host}><option value="">all hosts</option>{#each connection.store.hosts as one (one.id)}<option>{one.name}</option>{/each}</select></label>
        </Form>
      </Fold>
    </div>
  {/if}
{/if}
{#if removed}<Ask help="storages#more-storages" title="Remove {removed.name} from {removed.host}?" choices={[removal(removed)]} close={() => (removed = null)} />{/if}

<style>
  h2 {
    margin-top: 24px;
  }
  div {
    margin-top: 16px;
  }
</style>
