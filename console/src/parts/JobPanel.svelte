<!-- The panel on each page: all running jobs, and the person's own jobs whose forms are closed. -->
<script lang="ts">
  import { onDestroy } from "svelte";
  import { cancellation, cancelling } from "../api/cancelling.svelte";
  import type { Job } from "../api/types";
  import { begun } from "../live/begun.svelte";
  import { connection } from "../live/connection.svelte";
  import { to } from "../router.svelte";
  import { count } from "../words/amounts";
  import { resultLinks } from "../words/jobs";
  import { jobWords } from "../words/work";
  import Ask from "./Ask.svelte";
  import JobState from "./JobState.svelte";
  import ObjectName from "./ObjectName.svelte";

  const ROWS_MAX = 10;
  const SUCCESS_SHOWN_MS = 8_000;
  const store = connection.store;
  let isOpen = $state(false);
  let height = $state(0);
  const running = $derived(store.jobs.filter((job) => job.state === "under-way"));
  const own = $derived(store.jobs.filter((job) => begun.needsPanel(job.number)));
  const others = $derived(running.filter((job) => !begun.needsPanel(job.number)));
  const rows = $derived(isOpen ? [...own, ...others] : own);
  const cancelled = $derived(running.find((job) => job.number === cancelling.job));
  const way = $derived(cancelled && cancellation(cancelled));
  const close = () => (cancelling.job = null);
  onDestroy(close);

  /** An error or a result stays until the person dismisses it. */
  const fades = (job: Job): boolean =>
    jobWords(job).kind === "good" && !job.result && job.kind !== "export-snapshot" && resultLinks(job, store.vms).length === 0;

  /** The browser then scrolls a focused element clear of the panel. */
  function keepFocusClear(): () => void {
    const { style } = document.documentElement;
    style.scrollPaddingBottom = `${height + 70}px`;
    return () => style.removeProperty("scroll-padding-bottom");
  }
</script>

{#if own.length + others.length > 0}
  <div style:height="{height}px" {@attach keepFocusClear}></div>
  <section aria-label="Panel of jobs" class={{ wide: rows.length > 0 }} bind:offsetHeight={height}>
    <header>
      {#if others.length > 0}
        <button class="button" aria-expanded={isOpen} onclick={() => (isOpen = !isOpen)}>{count(running.length, "job")} under way</button>
      {:else}
        <b>Your jobs</b>
      {/if}
      <a href={to("jobs")}>{rows.length > ROWS_MAX ? `${rows.length - ROWS_MAX} more` : "All jobs"}</a>
    </header>
    <ul aria-live="polite">
      {#each rows.slice(0, ROWS_MAX) as job (job.number)}
        {const isFading = $derived(fades(job))}
        <li {@attach () => (isFading ? begun.dismissAfter(job.number, SUCCESS_SHOWN_MS) : undefined)}>
          <p>
            <span><b><ObjectName name={job.object} /></b>: {job.what}</span>
            {#if begun.needsPanel(job.number)}
              <button aria-label="Dismiss job {job.number}" title="Dismiss" onclick={() => begun.dismiss(job.number)}>×</button>
            {/if}
          </p>
          <JobState {job} />
        </li>
      {/each}
    </ul>
  </section>
{/if}
{#if cancelled && way}
  <Ask
    help="console#jobs"
    title="Cancel job {cancelled.number}?"
    choices={[{ ...way, name: "Stop the job", text: `${cancelled.object}: ${cancelled.what}. ${way.text}` }]}
    {close}
  />
{/if}

<style>
  section {
    position: fixed;
    right: 14px;
    bottom: 14px;
    z-index: 4;
    max-height: 40vh;
    padding: 8px 14px;
    overflow-y: auto;
    overflow-wrap: anywhere;
    background: var(--panel);
    border: 1px solid var(--text-3);
    border-radius: 9px;
    box-shadow: 0 4px 18px rgb(8 20 28 / 20%);
  }
  .wide {
    width: min(420px, calc(100vw - 28px));
  }
  header,
  p {
    display: flex;
    align-items: center;
    justify-content: space-between;
    gap: 14px;
  }
  li {
    margin-top: 8px;
    padding-block: 4px;
    border-top: 1px solid var(--hair);
  }
  p button {
    flex: none;
    width: 32px;
    height: 32px;
    font: inherit;
    font-size: 20px;
    color: var(--text-2);
    background: none;
    border: 0;
    cursor: pointer;
  }
  @media (max-width: 760px) {
    section {
      bottom: 66px;
    }
  }
</style>
