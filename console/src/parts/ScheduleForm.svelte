<!-- Adds a schedule, or changes one. -->
<script lang="ts">
  import { onMount, untrack } from "svelte";
  import { Attempt } from "../api/attempt.svelte";
  import { api, ask } from "../api/client";
  import { named } from "../api/names";
  import type { Done, Schedule } from "../api/types";
  import { connection } from "../live/connection.svelte";
  import { said } from "../live/said";
  import Dialog from "./Dialog.svelte";
  import Form from "./Form.svelte";
  import Problem from "./Problem.svelte";

  const { old, saved, close }: { old: Schedule | null; saved: () => void; close: () => void } = $props();
  const WEEKDAYS = ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];
  const RULES = [
    ["keep_last", "Newest", 0],
    ["keep_hourly", "Hourly", 0],
    ["keep_daily", "Daily", 7],
    ["keep_weekly", "Weekly", 4],
    ["keep_monthly", "Monthly", 0],
  ] as const;
  const store = connection.store;
  const was = untrack(() => old?.settings);
  const intervals = new Set(["15m", "hour", "6h", "day", "week", "month", was?.every ?? "day"]);
  const labels = $derived(new Set([...store.vms.flatMap((vm) => vm.labels), ...(was?.label ? [was.label] : [])]));

  let name = $state("");
  let work = $state(was?.work ?? "backup");
  let target = $state(was?.target ?? "");
  let noFreeze = $state(was?.no_freeze ?? false);
  let scope = $state(!was || was.all ? "all" : was.label ? `label=${was.label}` : `vm=${was.vm ?? ""}`);
  let every = $state(was?.every ?? "day");
  let weekday = $state(was?.every === "week" ? was.on : "Sunday");
  let day = $state(was?.every === "month" ? Number(was.on) : 1);
  let at = $state(was?.at ?? "02:00");
  let zone = $state(was?.time_zone ?? Intl.DateTimeFormat().resolvedOptions().timeZone);
  const rules = $state(RULES.map(([field, title, usual]) => ({ field, title, count: was?.[field] ?? usual })));
  let targets = $state.raw<string[]>([]);
  let done = $state.raw<Done | null>(null);
  const loading = new Attempt();

  onMount(() => {
    void loading.make(async () => {
      targets = (await ask(api().GET("/v1/backup-targets"))).map((one) => one.name);
      target ||= targets[0] ?? "";
    });
  });

  async function send() {
    const [kind, chosen = null] = scope.split("=");
    const body = {
      work,
      target: work === "backup" ? target : null,
      no_freeze: work === "drill" ? null : noFreeze,
      vm: kind === "vm" ? chosen : null,
      label: kind === "label" ? chosen : null,
      all: kind === "all",
      every,
      on: every === "week" ? (weekday ?? null) : every === "month" ? String(day) : null,
      at,
      time_zone: zone,
      ...Object.fromEntries(work === "drill" ? [] : rules.map((rule) => [rule.field, rule.count || 0] as const)),
    };
    const request = { ...named(old?.name ?? name.trim()), body };
    done = old ? await ask(api().PUT("/v1/schedules/{name}", request)) : await ask(api().POST("/v1/schedules/{name}", request));
    saved();
  }
</script>

<Dialog title={old ? `Change ${old.name}` : "Add a schedule"} isDone={done !== null} {close}>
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
          {#each store.vms as vm (vm.uuid)}<option value="vm={vm.name}">{vm.name}</option>{/each}
        </select>
      </label>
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
        Every <select bind:value={every}>
          {#each intervals as one (one)}<option>{one}</option>{/each}
        </select>
      </label>
      {#if every === "week"}
        <label>
          Day of the week <select bind:value={weekday}>
            {#each WEEKDAYS as one (one)}<option>{one}</option>{/each}
          </select>
        </label>
      {:else if every === "month"}
        <label>Day of the month <input type="number" required min="1" max="31" bind:value={day} /></label>
      {/if}
      <label>Time of a run <input type="time" required bind:value={at} /></label>
      <label>Time zone <input required list="time-zones" bind:value={zone} /></label>
      <datalist id="time-zones">
        {#each Intl.supportedValuesOf("timeZone") as one (one)}<option value={one}></option>{/each}
      </datalist>
      {#if work !== "drill"}
        {#each rules as rule (rule.field)}<label>
            {rule.title} copies to keep <input type="number" min="0" max="500" bind:value={rule.count} />
          </label>{/each}
      {/if}
    </Form>
  {/if}
</Dialog>
