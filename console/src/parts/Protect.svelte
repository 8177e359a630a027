<!-- At which levels a VM can be protected, what each one gives and costs, and the change itself. -->
<script lang="ts">
  import { untrack } from "svelte";
  import { act } from "../api/act.svelte";
  import { Attempt } from "../api/attempt.svelte";
  import { api, ask } from "../api/client";
  import { hostPath, lossOf } from "../api/disks";
  import { pathOf } from "../api/names";
  import type { Candidacy, Vm } from "../api/types";
  import { protect } from "../api/vms";
  import { connection } from "../live/connection.svelte";
  import { hindrance, lacks } from "../rights";
  import { go, to } from "../router.svelte";
  import { session } from "../session.svelte";
  import { count } from "../words/amounts";
  import { LEVELS } from "../words/levels";
  import { quoted } from "../words/quoted";
  import Ask from "./Ask.svelte";
  import Level from "./Level.svelte";
  import Mark from "./Mark.svelte";
  import Measure from "./Measure.svelte";
  import Overwrite from "./Overwrite.svelte";
  import Problem from "./Problem.svelte";

  const { vm }: { vm: Vm } = $props();

  let checked = $state.raw<Candidacy[] | null>(null);
  const attempt = new Attempt();
  let chosen = $state(untrack(() => vm.level));
  let asks = $state(false);
  const store = connection.store;
  /** Hosts that could hold the VM's copy. */
  const others = $derived(store.hosts.map((host) => host.name).filter((name) => name !== (vm.active ?? vm.hosts[0])));
  /** Empty: the pool chooses. */
  let second = $state("");
  const isOther = $derived(chosen > 0 && second !== "" && !vm.hosts.includes(second));
  /** The file or device that the copy may overwrite. Empty: none. */
  let target = $state("");
  const overwritten = $derived(chosen > 0 ? hostPath(target) : null);
  /** The host that has the data for the copy. */
  const keeper = $derived([vm.active, ...vm.hosts].find((host) => host && host !== overwritten?.host) ?? "its other host");
  const isUnclear = $derived(chosen > 0 && target !== "" && !overwritten);
  const isChange = $derived(chosen !== vm.level || isOther || overwritten !== null);
  /** The check takes work on both hosts, so only the person repeats it. */
  let isAsked = false;
  const off = $derived(lacks("operator", vm));
  const of = (level: number) => checked?.find((one) => one.level === level);

  const check = () => attempt.make(async () => (checked = await act(() => ask(api().GET("/v1/vms/{vm}/candidacy", pathOf(vm))))));
  $effect(() => {
    if (isAsked || off) return;
    isAsked = true;
    void check();
  });

  const choice = $derived({
    name: chosen === 0 ? "End its protection" : `Protect at Level ${chosen}${second ? ` with ${second}` : ""}`,
    text:
      chosen === 0
        ? `${vm.name} continues to run on ${vm.active ?? vm.hosts[0]}. Its copy on the other host is removed.`
        : `${vm.name} continues to run. Its present protection stays until the new one is complete.${overwritten ? ` ${lossOf(`the disk of ${vm.name} on ${keeper}`, overwritten)}` : ""}`,
    command: chosen === 0 ? `ev vm-unprotect ${quoted(vm.name)}` : `ev vm-protect ${quoted(vm.name)} --level ${chosen}${second ? ` --host ${quoted(second)}` : ""}${overwritten ? ` --overwrite ${quoted(target.trim())}` : ""}`,
    danger: chosen < vm.level || overwritten !== null,
    act: () => protect(vm, chosen, chosen === 0 ? null : second || null, overwritten ? [overwritten] : []),
  });
</script>

<p class="quiet">Evenkeel tries each level on both hosts first. Nothing has been changed yet.</p>
{#if off}<p class="panel">{off}</p>{/if}
{#if attempt.problem}<Problem problem={attempt.problem} />{/if}
<fieldset disabled={off !== ""}>
  <legend class="unseen">Level</legend>
  {#each LEVELS as one (one.level)}
    {const answer = $derived(of(one.level))}
    {const isPossible = $derived(one.level === 0 || answer?.candidate === true)}
    <label class={["panel", { chosen: chosen === one.level, no: !isPossible }]}>
      <input type="radio" name="level" value={one.level} bind:group={chosen} disabled={!isPossible} />
      <Level level={one.level} />
      <h2>{one.name}</h2>
      <p>{one.promise}</p>
      <small>{one.cost}</small>
      <div class="check">
        {#if vm.level === one.level}<p><Mark kind="good" /> <b>As it is now</b></p>
        {:else if one.level === 0}<p><Mark kind="off" /> Always possible</p>
        {:else if answer}<p><Mark kind={answer.candidate ? "good" : "bad"} /> <b>{answer.candidate ? "Possible" : "Not possible"}</b></p>
        {:else if attempt.isBusy}<p>is being checked …</p>{/if}
        <ul>{#each answer?.candidate === false ? answer.reasons : [] as reason (reason)}<li><small>{reason}</small></li>{/each}</ul>
        {#if answer?.candidate && answer.reasons.length}<small>Choose it to read {count(answer.reasons.length, "remark")} below</small>{/if}
      </div>
    </label>
  {/each}
</fieldset>
{#if vm.level < 3 && vm.power === "running" && of(3)?.candidate}<Measure {vm} />{/if}
{#if others.length > 1 && chosen > 0}
  <label class="second">
    Its copy is on
    <select bind:value={second}>
      <option value="">{vm.hosts.length > 1 ? "the same host as now" : "a host that the pool chooses"}</option>
      {#each others as name (name)}<option>{name}</option>{/each}
    </select>
  </label>
{/if}
<!-- The console of another pool may not say which data can be lost. -->
{#if chosen > 0 && !session.pool}<Overwrite bind:target />{/if}
<p class="next">
  <button class="button first named" disabled={hindrance("operator", vm) !== "" || isUnclear || !isChange} onclick={() => (asks = true)}>{isChange ? choice.name : "Choose another level"}</button>
  {#if attempt.problem || checked?.some((one) => !one.candidate)}<button class="button" disabled={attempt.isBusy} onclick={check}>Check again</button>{/if}
  <a class="button" href={to("vms", vm.name)}>Cancel</a>
</p>
{#if of(chosen)?.candidate && of(chosen)?.reasons.length}
  <section class="panel"><h2>About Level {chosen}</h2>{#each of(chosen)?.reasons ?? [] as reason (reason)}<p class="quiet">{reason}</p>{/each}</section>
{/if}
{#if asks}<Ask help="concepts#levels" title="{choice.name}?" choices={[choice]} mustType={overwritten ? target.trim() : ""} close={() => (asks = false)} after={() => go("vms", vm.name)} />{/if}

<style>
  fieldset {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(210px, 1fr));
    gap: 14px;
    margin: 0;
    padding: 0;
    border: 0;
  }
  label {
    display: flex;
    flex-direction: column;
    gap: 6px;
    cursor: pointer;
  }
  label.chosen {
    border-color: var(--text);
    box-shadow: inset 0 0 0 1px var(--text);
  }
  label.no {
    cursor: not-allowed;
  }
  label.no h2 {
    color: var(--text-3);
  }
  input {
    align-self: flex-end;
    width: 18px;
    min-height: 18px;
    margin: 0 0 -24px;
  }
  .check {
    padding-top: 10px;
    border-top: 1px solid var(--hair);
    overflow-wrap: anywhere;
  }
  li {
    margin-top: 6px;
  }
  .second {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 8px;
  }
  .next {
    display: flex;
    flex-wrap: wrap;
    gap: 8px;
  }
</style>
