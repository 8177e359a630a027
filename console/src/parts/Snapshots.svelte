<!-- The snapshots of a VM, and what can be done with each: go back to it, make a new VM from it, export it, delete it. -->
<script lang="ts">
  import { api, ask } from "../api/client";
  import { pathOf } from "../api/names";
  import type { Done, Snapshot, Vm } from "../api/types";
  import { takeSnapshot } from "../api/vms";
  import { connection } from "../live/connection.svelte";
  import { hindrance, lacks } from "../rights";
  import { session } from "../session.svelte";
  import { size, when } from "../words/amounts";
  import { quoted } from "../words/quoted";
  import { copies, noClone, noRevert } from "../words/snapshots";
  import Ask from "./Ask.svelte";
  import Button from "./Button.svelte";
  import Dialog from "./Dialog.svelte";
  import Export from "./Export.svelte";
  import Form from "./Form.svelte";
  import List from "./List.svelte";
  import NoteForm from "./NoteForm.svelte";

  const { vm }: { vm: Vm } = $props();
  type What = "revert" | "clone" | "export" | "note" | "delete";
  const store = connection.store;

  let name = $state("");
  let newVm = $state("");
  /** The answer to the request for a new VM. */
  let made = $state.raw<Done | null>(null);
  let changes = $state(0);
  let chosen = $state.raw<{ what: What; snapshot: Snapshot } | null>(null);
  const off = $derived(hindrance("administrator"));
  /** The list is asked for again when a job about this VM begins or ends. */
  const version = $derived(changes + store.jobs.filter((job) => job.vm === vm.uuid).reduce((sum, job) => sum + (job.state === "under-way" ? 1 : 2), 0));

  /** The UUID stays the same when other fields of the VM change. So the page does not load the list again at each of these changes. */
  const uuid = $derived(vm.uuid);
  const path = ({ uuid }: Snapshot) => ({ params: { path: { id: uuid } } });
  const words = (snapshot: Snapshot) => `${quoted(vm.name)} ${quoted(snapshot.name)}`;

  async function take() {
    const done = await takeSnapshot(vm, name);
    name = "";
    return done;
  }
  async function clone(snapshot: Snapshot) {
    made = await ask(api().POST("/v1/snapshots/{id}/clone", { ...path(snapshot), body: { name: newVm } }));
    return made;
  }
  async function note(snapshot: Snapshot, text: string) {
    await ask(api().PUT("/v1/snapshots/{id}/note", { ...path(snapshot), body: { text } }));
    changes += 1;
  }
  const revert = (snapshot: Snapshot) => ({
    name: "Go back to it",
    text: `The disks of ${vm.name} get the content that they had then. First, Evenkeel takes a snapshot of their present state, so that you can return to that as well.`,
    command: `ev snapshot-revert ${words(snapshot)}`,
    danger: true,
    act: () => ask(api().POST("/v1/snapshots/{id}/revert", path(snapshot))),
  });
  const remove = (snapshot: Snapshot) => ({
    name: "Delete it",
    text: "All hosts remove their copies. Nothing can restore them. The VM and its disks stay as they are.",
    command: `ev snapshot-delete ${words(snapshot)}`,
    danger: true,
    act: async () => {
      const done = await ask(api().DELETE("/v1/snapshots/{id}", path(snapshot)));
      changes += 1;
      return done;
    },
  });
  function choose(what: What, snapshot: Snapshot) {
    if (made) [newVm, made] = ["", null];
    chosen = { what, snapshot };
  }
</script>

<List
  label="Snapshots of {vm.name}"
  {version}
  load={() => ask(api().GET("/v1/vms/{vm}/snapshots", pathOf({ uuid })))}
  headings={["Snapshot", "Taken", "Copies on", "Its deletion frees", ""]}
  empty="{vm.name} has no snapshots."
>
  {#snippet row(snapshot: Snapshot)}
    <tr>
      <th scope="row">{snapshot.name}{#if snapshot.note}<p class="note" dir="auto">{snapshot.note}</p>{/if}</th>
      <td>
        {when(snapshot.taken, store.time)}
        <small>{snapshot.not_quiesced ? `as after a power failure: ${snapshot.not_quiesced}` : "the guest’s file systems were at rest"}</small>
      </td>
      <td>{copies(snapshot)}</td>
      <td>{snapshot.own_bytes == null ? "" : size(snapshot.own_bytes)}</td>
      <td>
        <Button off={off || noRevert(snapshot, vm)} onclick={() => choose("revert", snapshot)}>Go back</Button>
        <Button off={off || noClone(snapshot)} onclick={() => choose("clone", snapshot)}>New VM</Button>
        <Button off={off || noClone(snapshot)} onclick={() => choose("export", snapshot)}>Export</Button>
        <Button {off} onclick={() => choose("note", snapshot)}>Note</Button>
        <Button danger {off} onclick={() => choose("delete", snapshot)}>Delete</Button>
      </td>
    </tr>
  {/snippet}
</List>
{#if !session.onlyLooks}
  <Form button="Take a snapshot" send={take} off={lacks("operator", vm)}>
    <label>Name <input placeholder="the time" maxlength="63" bind:value={name} /><small>All disks at one instant. {vm.name} keeps running</small></label>
  </Form>
{/if}
{#if chosen}
  {const { what, snapshot } = $derived(chosen)}
  {#if what === "clone"}
    <Dialog help="snapshots" title="Make a new VM from {snapshot.name}" isDone={made !== null} close={() => (chosen = null)}>
      <Form button="Make the VM" send={() => clone(snapshot)}>
        <label>Name of the new VM <input required maxlength="63" bind:value={newVm} /></label>
      </Form>
    </Dialog>
  {:else if what === "note"}
    <NoteForm of={snapshot.name} old={snapshot.note} save={(text) => note(snapshot, text)} close={() => (chosen = null)} />
  {:else if what === "export"}
    <Export {snapshot} close={() => (chosen = null)} />
  {:else}
    <Ask
      help="snapshots"
      title={what === "revert" ? `Go back to ${snapshot.name}?` : `Delete ${snapshot.name}?`}
      choices={[what === "revert" ? revert(snapshot) : remove(snapshot)]}
      mustType={what === "delete" ? snapshot.name : ""}
      close={() => (chosen = null)}
    />
  {/if}
{/if}

<style>
  small {
    display: block;
  }
</style>
