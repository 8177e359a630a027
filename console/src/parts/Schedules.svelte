<!-- The schedules for snapshots, backups and drills. -->
<script lang="ts">
  import { api, ask, Refusal } from "../api/client";
  import { named } from "../api/names";
  import type { Schedule } from "../api/types";
  import { connection } from "../live/connection.svelte";
  import { said } from "../live/said";
  import { hindrance } from "../rights";
  import { capital, count, when } from "../words/amounts";
  import { quoted } from "../words/quoted";
  import Ask from "./Ask.svelte";
  import Button from "./Button.svelte";
  import List from "./List.svelte";
  import ScheduleForm from "./ScheduleForm.svelte";

  /** The pool master notes the end of a run within this time. */
  const NOTED_MS = 2000;
  const store = connection.store;
  let version = $state(0);
  let edited = $state.raw<Schedule | "new" | null>(null);
  let started = $state.raw<Schedule | null>(null);
  let removed = $state<string | null>(null);
  const off = $derived(hindrance("administrator"));

  /** Schedules are not part of the stream. So the list is loaded again after events, and when jobs begin or end. */
  const news = $derived(`${store.events[0]?.number} ${store.jobs.map((job) => job.state).join()}`);

  $effect(() => {
    void news;
    const timer = setTimeout(() => (version += 1), NOTED_MS);
    return () => clearTimeout(timer);
  });

  const run = ({ name, what }: Schedule) => ({
    name: "Run it",
    text: `The pool makes a ${what} now. The regular runs keep their times.`,
    command: `ev schedule-run ${quoted(name)}`,
    act: async () => {
      const all = await ask(api().POST("/v1/schedules/{name}/run", named(name)));
      version += 1;
      if (all.failures.length)
        throw new Refusal({ error: "refused", message: all.failures.join(". "), hint: "the schedule will try again" });
      return all;
    },
  });
  const removal = (name: string) => ({
    name: "Remove the schedule",
    text: "It no longer runs. Its snapshots and backups stay until you delete them.",
    command: `ev schedule-remove ${quoted(name)}`,
    danger: true,
    act: async () => {
      await ask(api().DELETE("/v1/schedules/{name}", named(name)));
      version += 1;
    },
  });
</script>

<List
  label="Schedules"
  {version}
  load={() => ask(api().GET("/v1/schedules"))}
  headings={["Schedule", "Work", "Keeps", "Last good run", "Next run", ""]}
  empty="There are no schedules."
>
  {#snippet row(one: Schedule)}
    <tr>
      <th scope="row">{one.name}</th>
      <td>{capital(one.what)}<small>{one.when}</small></td>
      <td>
        {#if one.keeps}{one.keeps}<small>{count(one.copies, "copy", "copies")} now</small>{/if}
      </td>
      <td>
        {one.last_good ? when(one.last_good, store.time) : "none yet"}
        {#if one.troubles[0]}<strong>{said(one.troubles[0])}</strong>{/if}
        {#if one.troubles.length > 1}<small>and {count(one.troubles.length - 1, "other problem")}</small>{/if}
      </td>
      <td>{one.is_running ? "running now" : when(one.next, store.time)}</td>
      <td>
        <Button {off} onclick={() => (started = one)}>Run now</Button>
        <Button {off} onclick={() => (edited = one)}>Change</Button>
        <Button danger {off} onclick={() => (removed = one.name)}>Remove</Button>
      </td>
    </tr>
  {/snippet}
</List>
<p><Button {off} onclick={() => (edited = "new")}>Add a schedule</Button></p>
{#if edited}<ScheduleForm old={edited === "new" ? null : edited} saved={() => (version += 1)} close={() => (edited = null)} />{/if}
{#if started}<Ask help="schedules#run-now" title="Run {started.name} now?" choices={[run(started)]} close={() => (started = null)} />{/if}
{#if removed}<Ask help="schedules#retention" title="Remove {removed}?" choices={[removal(removed)]} close={() => (removed = null)} />{/if}

<style>
  small,
  strong {
    display: block;
  }
</style>
