<!-- The backups of one VM or of all, and what can be done with each: make a new VM, restore it over its VM, read files, delete it. -->
<script lang="ts">
  import { api, ask } from "../api/client";
  import { pathOf } from "../api/names";
  import type { Backup, BackupTarget, Done, Vm } from "../api/types";
  import { connection } from "../live/connection.svelte";
  import { hindrance, lacks } from "../rights";
  import { to } from "../router.svelte";
  import { session } from "../session.svelte";
  import { backupsVersion } from "../words/backups";
  import { size, when } from "../words/amounts";
  import Ask from "./Ask.svelte";
  import BackupFiles from "./BackupFiles.svelte";
  import Button from "./Button.svelte";
  import DeletedBackups from "./DeletedBackups.svelte";
  import Dialog from "./Dialog.svelte";
  import Form from "./Form.svelte";
  import List from "./List.svelte";
  import NoteForm from "./NoteForm.svelte";

  const { vm }: { vm?: Vm } = $props();
  const store = connection.store;
  /** A pool lists up to 10,000 backups. */
  const SHOWN_AT_ONCE = 50;
  type What = "new" | "over" | "files" | "note" | "keep" | "delete";

  let shown = $state(SHOWN_AT_ONCE);
  let changes = $state(0);
  let total = $state(0);
  /** `null`: they are unknown. */
  let targets = $state.raw<BackupTarget[] | null>(null);
  const unlisted = $derived((targets ?? []).filter((target) => target.is_list_unknown).map((target) => target.name));
  let target = $state("");
  let noFreeze = $state(false);
  let typed = $state("");
  let isBegun = $state(false);
  let chosen = $state.raw<{ what: What; backup: Backup } | null>(null);
  const off = $derived(hindrance("administrator"));
  const version = $derived(changes + shown + backupsVersion(store.jobs));

  const path = ({ id }: Backup) => ({ params: { path: { id } } });
  const short = ({ id }: Backup) => id.slice(0, 8);
  const close = () => (chosen = null);

  async function load() {
    const all = (await ask(api().GET("/v1/backups"))).filter((backup) => !vm || backup.vm_uuid === vm.uuid);
    total = all.length;
    // The operator of a single VM may not see the targets.
    targets = lacks("viewer") ? null : await ask(api().GET("/v1/backup-targets"));
    const present = targets?.filter((one) => !one.is_away).map((one) => one.name);
    const last = all.at(-1)?.target ?? "";
    target ||= !present || present.includes(last) ? last : (present[0] ?? "");
    return all.reverse().slice(0, shown);
  }
  function notOver(backup: Backup): string {
    const its = store.vms.find((vm) => vm.uuid === backup.vm_uuid);
    if (!its) return "The pool does not have this VM.";
    return its.power === "off" ? "" : `Shut ${its.name} down first.`;
  }
  function hasLostDisk(backup: Backup): boolean {
    const disks = store.vms.find((vm) => vm.uuid === backup.vm_uuid)?.disks ?? [];
    return disks.some((disk) => disk.replicas.every((replica) => replica.state !== "online"));
  }
  function choose(what: What, backup: Backup) {
    typed = "";
    isBegun = false;
    chosen = { what, backup };
  }
  async function begin(request: Promise<Done>): Promise<Done> {
    const done = await request;
    isBegun = true;
    return done;
  }
  const newVm = (backup: Backup) => begin(ask(api().POST("/v1/backups/{id}/restore", { ...path(backup), body: { name: typed } })));
  async function note(backup: Backup, text: string): Promise<void> {
    await ask(api().PUT("/v1/backups/{id}/note", { ...path(backup), body: { text } }));
    changes += 1;
  }
  const keep = (backup: Backup) => ({
    name: "Keep it",
    text: "The pool deletes it only after somebody has released it. Rules on the target’s own server still apply.",
    command: `ev backup-set ${short(backup)} --keep`,
    act: () => ask(api().PUT("/v1/backups/{id}/keep", path(backup))),
  });
  const release = (backup: Backup) => ({
    name: "Release it",
    text: backup.schedule ? `The schedule ${backup.schedule} deletes it if no rule keeps it.` : "A person can then delete it.",
    command: `ev backup-set ${short(backup)} --keep off`,
    act: () => ask(api().DELETE("/v1/backups/{id}/keep", path(backup))),
  });
  const over = (backup: Backup) => ({
    name: "Restore the disks",
    text: `The disks of ${backup.vm} get the content of the backup. First, Evenkeel takes a snapshot of their present state.`,
    command: `ev backup-restore ${short(backup)} --over`,
    danger: true,
    act: () => ask(api().POST("/v1/backups/{id}/revert", path(backup))),
  });
  const overLost = (backup: Backup) => ({
    name: "Restore without a snapshot",
    text: `The present content of all disks of ${backup.vm} is lost for good. Choose this if a drive has died. If the VM's host does not answer, switch it off first: it may still run the VM.`,
    command: `ev backup-restore ${short(backup)} --over --give-up-present`,
    danger: true,
    act: () => ask(api().POST("/v1/backups/{id}/revert", { params: { path: { id: backup.id }, query: { give_up_present: true } } })),
  });
  const remove = (backup: Backup) => ({
    name: "Delete it",
    text: `The backup is deleted in ${backup.target}. If you gave your password in the last 15 minutes, nothing can restore it. Otherwise it can be undeleted for 7 days.`,
    command: `ev backup-delete ${short(backup)}`,
    danger: true,
    act: () => ask(api().DELETE("/v1/backups/{id}", path(backup))),
  });
</script>

{#if targets?.length === 0}
  <p>Backups need a place outside of the pool. <Button first href={to("backups", "targets")}>Add a target</Button></p>
{:else if vm && !session.onlyLooks}
  <Form
    button="Back up now"
    send={() => ask(api().POST("/v1/vms/{vm}/backups", { ...pathOf(vm), body: { target: target || null, no_freeze: noFreeze } }))}
    off={lacks("operator", vm)}
  >
    <label>
      Target
      {#if targets}
        <select required bind:value={target}>
          {#each targets as one (one.name)}<option>{one.name}</option>{/each}
        </select>
      {:else}
        <input maxlength="63" bind:value={target} />
      {/if}
      {#if vm.power !== "off"}<small>{vm.name} keeps running</small>{/if}
    </label>
    <label>
      File systems of the guest <select bind:value={noFreeze}>
        <option value={false}>Freeze them</option><option value={true}>Do not freeze them</option>
      </select>
    </label>
  </Form>
{/if}
<List
  label={vm ? `Backups of ${vm.name}` : "Backups of all VMs"}
  {version}
  {load}
  headings={["VM", "Taken", "Target", "Sent", ""]}
  empty={unlisted.length > 0 ? "No backups are known yet." : "There are no backups."}
>
  {#snippet row(backup: Backup)}
    <tr>
      <th scope="row">
        {backup.vm}{#if backup.note}<p class="note" dir="auto">{backup.note}</p>{/if}
      </th>
      <td>
        {when(backup.taken, store.time)}<small>{short(backup)}</small>{#if backup.damaged}<b>Damaged: {backup.damaged}</b>{/if}
      </td>
      <td>
        {backup.target}{#if backup.schedule}<small>schedule {backup.schedule}</small>{/if}{#if backup.is_kept}<small>
            <b>Kept from retention</b>
          </small>{/if}
      </td>
      <td>{backup.sent_bytes == null ? "" : size(backup.sent_bytes)}</td>
      <td>
        <Button {off} onclick={() => choose("new", backup)}>New VM</Button>
        <Button off={off || notOver(backup)} onclick={() => choose("over", backup)}>Go back</Button>
        <Button {off} onclick={() => choose("files", backup)}>Files</Button>
        <Button {off} onclick={() => choose("note", backup)}>Note</Button>
        <Button {off} onclick={() => choose("keep", backup)}>{backup.is_kept ? "Release" : "Keep"}</Button>
        <Button danger off={off || (backup.is_kept ? "Release it first." : "")} onclick={() => choose("delete", backup)}>Delete</Button>
      </td>
    </tr>
  {/snippet}
</List>
{#if unlisted.length > 0}<p role="status">The backups in {unlisted.join(", ")} are unknown until a job has listed them.</p>{/if}
{#if total > shown}<p><button class="button" onclick={() => (shown += SHOWN_AT_ONCE)}>Show older backups</button></p>{/if}
<DeletedBackups {vm} {version} changed={() => (changes += 1)} />
{#if chosen}
  {const { what, backup } = $derived(chosen)}
  {#if what === "over"}
    <Ask
      help="backups#restore-over-a-vm"
      title="Go back to the backup {short(backup)}?"
      choices={hasLostDisk(backup) ? [over(backup), overLost(backup)] : [over(backup)]}
      {close}
    />
  {:else if what === "note"}
    <NoteForm of="the backup {short(backup)}" old={backup.note} save={(text) => note(backup, text)} {close} />
  {:else if what === "keep"}
    <Ask
      help="backups#keep-a-backup"
      title="The backup {short(backup)}"
      choices={[backup.is_kept ? release(backup) : keep(backup)]}
      {close}
      after={() => (changes += 1)}
    />
  {:else if what === "delete"}
    <Ask
      help="backups#check-and-delete"
      title="Delete the backup {short(backup)}?"
      choices={[remove(backup)]}
      mustType={short(backup)}
      {close}
    />
  {:else if what === "files"}
    <BackupFiles {backup} {close} />
  {:else}
    <Dialog help="backups#restore" title="Make a new VM from the backup {short(backup)}" isDone={isBegun} {close}>
      <Form button="Make the VM" send={() => newVm(backup)}>
        <label>Name of the new VM <input required maxlength="63" bind:value={typed} /></label>
      </Form>
    </Dialog>
  {/if}
{/if}

<style>
  td small {
    display: block;
  }
</style>
