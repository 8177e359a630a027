<!-- Writes a snapshot into a file on one of the hosts, and then lets the browser save it. -->
<script lang="ts">
  import { untrack } from "svelte";
  import { api, ask } from "../api/client";
  import { exportOf, keepExport } from "../api/exports";
  import type { DiskFormat, Done, Snapshot } from "../api/types";
  import { connection } from "../live/connection.svelte";
  import { lacks } from "../rights";
  import { session } from "../session.svelte";
  import Dialog from "./Dialog.svelte";
  import Form from "./Form.svelte";
  import JobHere from "./JobHere.svelte";

  const { snapshot, close }: { snapshot: Snapshot; close: () => void } = $props();
  const store = connection.store;
  let disks = $state<DiskFormat>("qcow2");
  /** The export that this dialog shows. It can have begun before the dialog was opened. */
  let begun = $state.raw(untrack(() => exportOf(snapshot.uuid)));
  const job = $derived(store.jobs.find((job) => job.number === begun?.job));
  /** The form shows the jobs that it begins itself. */
  const earlier = untrack(() => begun);

  async function send(): Promise<Done> {
    const key = crypto.randomUUID();
    const done = await ask(api().POST("/v1/snapshots/{id}/export", { params: { path: { id: snapshot.uuid } }, body: { disks, key } }));
    begun = { key, pool: session.pool, job: done.job };
    keepExport(snapshot.uuid, begun);
    return done;
  }
</script>

<Dialog help="export#export" title="Export {snapshot.name}" isDone={begun !== null} {close}>
  <Form button="Export" {send} off={lacks("administrator") || (job?.state === "under-way" ? "It is being exported." : "")}>
    <label>
      For
      <select bind:value={disks}>
        <option value="qcow2">Evenkeel, and others that use QEMU</option>
        <option value="vmdk">VMware and VirtualBox</option>
      </select>
      <small>The VM keeps running</small>
    </label>
  </Form>
  {#if job && begun === earlier}<JobHere number={job.number} />{/if}
</Dialog>
