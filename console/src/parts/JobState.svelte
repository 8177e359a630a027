<!-- Shows the progress, error or result of one job, and a button that cancels the job. -->
<script lang="ts">
  import { cancellation, cancelling } from "../api/cancelling.svelte";
  import type { Job } from "../api/types";
  import { connection } from "../live/connection.svelte";
  import { said } from "../live/said";
  import { hindrance } from "../rights";
  import { here, router } from "../router.svelte";
  import { share } from "../words/amounts";
  import { howFar, resultLinks } from "../words/jobs";
  import { jobWords } from "../words/work";
  import Button from "./Button.svelte";
  import JobFile from "./JobFile.svelte";
  import Mark from "./Mark.svelte";
  import Progress from "./Progress.svelte";

  const { job }: { job: Job } = $props();
  const store = connection.store;
  const outcome = $derived(jobWords(job));
  /** The result of a drill begins with the same word. */
  const words = $derived(outcome.words.replace(/^failed: /, ""));
  const vm = $derived(store.vms.find((vm) => vm.uuid === job.vm));
  const links = $derived(resultLinks(job, store.vms).filter((link) => here(link.address) !== router.address));
</script>

<div class="job">
  <div class="state">
    {#if job.state === "under-way"}
      <p>
        {#if job.is_cancelled}<b>Cancelling.</b>{/if}
        {said(words)} <small aria-live="off">{howFar(job)}</small>
      </p>
      <Progress
        calm
        part={job.progress ? share(job.progress.done_bytes, job.progress.total_bytes) : null}
        label="{job.object}: {job.what}"
      />
    {:else}
      <p>
        <Mark kind={outcome.kind} />
        {#if outcome.kind === "bad"}<b class="failed">Failed.</b>{/if}
        {said(words)}
      </p>
    {/if}
  </div>
  {#if cancellation(job)}<Button off={hindrance("operator", vm)} onclick={() => (cancelling.job = job.number)}>Cancel the job</Button>{/if}
  {#each links as link (link.address)}<Button named href={here(link.address)}>{link.name}</Button>{/each}
  {#if job.state === "done"}<JobFile {job} />{/if}
</div>

<style>
  .job {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 6px 10px;
    overflow-wrap: anywhere;
  }
  .state {
    flex: 1 1 300px;
  }
  .failed {
    color: var(--bad);
  }
</style>
