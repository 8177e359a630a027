<!-- Lets the browser save the file that a job has written: an export, or files from a backup. -->
<script lang="ts">
  import { act } from "../api/act.svelte";
  import { Attempt } from "../api/attempt.svelte";
  import { api, ask } from "../api/client";
  import { keyOfExport } from "../api/exports";
  import type { Job } from "../api/types";
  import { onlyFile } from "../api/unpack";
  import { connection } from "../live/connection.svelte";
  import { hindrance } from "../rights";
  import { save } from "../save";
  import { session } from "../session.svelte";
  import { isExportKept } from "../words/snapshots";
  import Button from "./Button.svelte";
  import Problem from "./Problem.svelte";

  const { job }: { job: Job } = $props();
  const store = connection.store;
  const attempt = new Attempt();
  const key = $derived(job.kind === "export-snapshot" && isExportKept(job, store.time) ? keyOfExport(session.pool, job.number) : null);
  const until = $derived(job.result?.files_until);
  /** A browser sends no token with a download, so nobody can pass it on to another pool. */
  const address = $derived(
    session.pool ? `https://${store.hosts.find((host) => host.state === "online")?.api_address}` : connection.address,
  );

  async function download(): Promise<void> {
    const file = await ask(api().GET("/v1/backup-files/{job}", { params: { path: { job: String(job.number) } }, parseAs: "blob" }));
    const only = await onlyFile(file);
    save(only?.name ?? `files-of-job-${job.number}.tar`, "application/octet-stream", only ?? file);
  }
</script>

{#if key}
  <a class="button first named" href="{address}/v1/exports/{key}" download="{job.object}.ova">Save {job.object}.ova</a>
  <small>The host keeps the file for a day. Everybody who has this link can read it.</small>
{:else if until && store.time < Date.parse(until)}
  <Button
    first
    off={attempt.isBusy ? "The files are on their way." : hindrance("administrator")}
    onclick={() => attempt.make(() => act(download))}
  >
    {attempt.isBusy ? "Downloading …" : "Save the files"}
  </Button>
  {#if attempt.problem}<Problem problem={attempt.problem} />{/if}
{:else if until}
  <small>That time is over. Read the files from the backup again.</small>
{/if}
