<!-- Adds a schedule, or changes one. -->
<script lang="ts">
  import { onMount, untrack } from "svelte";
  import { Attempt } from "../api/attempt.svelte";
  import { api, ask } from "../api/client";
  import { named } from "../api/names";
  import { Reading } from "../api/reading.svelte";
  import type { Done, Schedule, ScheduleSettings } from "../api/types";
  import { afterTick } from "../checkboxes";
  import { connection } from "../live/connection.svelte";
  import { said } from "../live/said";
  import Dialog from "./Dialog.svelte";
  import Form from "./Form.svelte";
  import Problem from "./Problem.svelte";

  const { old, saved, close }: { old: Schedule | null; saved: () => void; close: () => void } = $props();
  const WEEKDAYS = ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];
  const RULES = [
    ["keep_last", "Newest"],
    ["keep_hourly", "Hourly"],
    ["keep_daily", "Daily"],
    ["keep_weekly", "Weekly"],
    ["keep_monthly", "Monthly"],
  ] as const;
  const store = connection.store;
  const was = untrack(() => old?.settings);
  const intervals = new Set(["15m", "hour", "6h", "day", "week", "month", was?.every ?? "day"]);
  const names = $derived(store.vms.map((vm) => vm.name));
  const labels = $derived(new Set([...store.vms.flatMap((vm) => vm.labels), ...(was?.label ? [was.label] : [])]));

  let name = $state("");
  let work = $state(was?.work ?? "backup");
  let target = $state(was?.target ?? "");
  let noFreeze = $state(was?.no_freeze ?? false);
  let scope = $state(!was || was.all ? "all" : was.label ? `label=${was.label}` : "vms");
  let vms = $state(was?.vm?.split(", ") ?? []);
  /** What the person has set. The host fills in the rest. */
  const own = $state<ScheduleSettings>({ ...was });
  let targets = $state.raw<string[]>([]);
  let done = $state.raw<Done | null>(null);
  const loading = new Attempt();

  onMount(() => {
    void loading.make(async () => {
      targets = (await ask(api().GET("/v1/backup-targets"))).map((one) => one.name);
      target ||= targets[0] ?? "";
    });
  });

  const body = $derived({
    ...own,
    work,
    target: work === "backup" ? target : null,
    no_freeze: work === "drill" ? null : noFreeze,
    vm: scope === "vms" ? vms.join(",") : null,
    label: scope.split("=")[1] ?? null,
    all: scope === "all",
    ...(work === "drill" && Object.fromEntries(RULES.map(([field]) => [field, null]))),
  });
  const reading = new Reading(
    () => (work === "backup" && !target ? null : body),
    (query) => ask(api().GET("/v1/schedule-preview", { params: { query } })),
  );
  const shown = <Field extends keyof ScheduleSettings>(field: Field) => own[field] ?? reading.value?.settings[field];
  const days = $derived(
    shown("on")
      ?.split(", ")
      .filter((day) => WEEKDAYS.includes(day)) ?? [],
  );
  const chooseDay = (day: string, isOn: boolean) =>
    (own.on = WEEKDAYS.filter((one) => (one === day ? isOn : days.includes(one))).join(", "));
  /** The host takes one rule for the only one. So the others become the person's too. */
  function setRule(changed: (typeof RULES)[number][0], count: number): void {
    for (const [field] of RULES) own[field] = (field === changed ? count : shown(field)) ?? 0;
  }

  async function send() {
    const request = { ...named(old?.name ?? name.trim()), body };
    done = old ? await ask(api().PUT("/v1/schedules/{name}", request)) : await ask(api().POST("/v1/schedules/{name}", request));
    saved();
  }
</script>

<Dialog help="schedules" title={old ? `Change ${old.name}` : "Add a schedule"} wide isDone={done !== null} {close}>
  {#if done}
    {#each done.notes as note (note)}<p role="status">{said(note)}</p>{/each}
  {:else}
    {#if loading.problem}<Problem problem={loading.problem} />{/if}
    <Form button="Save the schedule" {send}>
      {#if !old}
        <label>Name <input required maxlength="63" autocomplete="off" bind:value={name} /></label>
        <label>
          Work <select bind:value={work}>
            <option value="backup">Backup</option><option value="snapshot">Snapshot</option><option value="drill">Drill</option>
          </select>
        </label>
      {/if}
      <label>
        For
        <select required bind:value={scope}>
          <option value="all">All VMs</option>
          {#each labels as label (label)}<option value="label={label}">VMs with the label {label}</option>{/each}
          <option value="vms">Chosen VMs</option>
        </select>
      </label>
      {#if scope === "vms"}
        <fieldset>
          <legend>VMs</legend>
          {#each names as vm (vm)}<label>
              <input type="checkbox" value={vm} bind:checked={() => vms.includes(vm), (isOn) => (vms = afterTick(names, vms, vm, isOn))} />
              {vm}
            </label>{/each}
        </fieldset>
      {/if}
      {#if work === "backup"}
        <label>
          Target <select required bind:value={target}>
            {#each targets as one (one)}<option>{one}</option>{/each}
          </select>
          {#if loading.done && targets.length === 0}<small>Add a backup target first</small>{/if}
        </label>
      {/if}
      {#if work !== "drill"}
        <label>
          File systems of the guest <select bind:value={noFreeze}>
            <option value={false}>Freeze them</option><option value={true}>Do not freeze them</option>
          </select>
        </label>
      {/if}
      <label>
        Every <select bind:value={() => shown("every") ?? "", (every) => Object.assign(own, { every, on: null })}>
          {#each intervals as one (one)}<option>{one}</option>{/each}
        </select>
      </label>
      {#if own.every === "week"}
        <fieldset>
          <legend>Days</legend>
          {#each WEEKDAYS as day (day)}
            <label><input type="checkbox" bind:checked={() => days.includes(day), (isOn) => chooseDay(day, isOn)} /> {day}</label>
          {/each}
        </fieldset>
      {:else if own.every === "month"}
        <label>Day of the month <input inputmode="numeric" bind:value={() => shown("on") ?? "", (day) => (own.on = day)} /></label>
      {/if}
      <label>Time of a run <input bind:value={() => shown("at") ?? "", (time) => (own.at = time)} /></label>
      <label>Time zone <input list="time-zones" bind:value={() => shown("time_zone") ?? "", (zone) => (own.time_zone = zone)} /></label>
      <datalist id="time-zones">
        {#each Intl.supportedValuesOf("timeZone") as one (one)}<option value={one}></option>{/each}
      </datalist>
      {#if work !== "drill"}
        {#each RULES as [field, title] (field)}
          <label>
            {title} copies to keep
            <input
              type="number"
              min="0"
              disabled={shown(field) == null}
              value={shown(field)}
              oninput={(event) => setRule(field, event.currentTarget.valueAsNumber || 0)}
            />
          </label>
        {/each}
      {/if}
      <p class="read" aria-live="polite">
        {#if reading.fault}
          {said(reading.fault)}
        {:else if reading.value && reading.isFresh}
          Runs {reading.value.when}.{reading.value.keeps && ` Keeps ${reading.value.keeps}.`}
        {/if}
      </p>
    </Form>
  {/if}
</Dialog>

<style>
  .read,
  fieldset {
    grid-column: 1 / -1;
  }
  .read {
    min-height: 2lh;
  }
  fieldset {
    display: flex;
    flex-wrap: wrap;
    gap: 0 16px;
    max-height: 180px;
    margin: 0;
    overflow: auto;
    border: 1px solid var(--border);
    border-radius: 7px;
  }
  fieldset label:has(input) {
    display: flex;
    align-items: center;
    font-weight: 400;
  }
  fieldset label input {
    width: auto;
  }
</style>
