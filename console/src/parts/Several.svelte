<!-- What can be done with several VMs together. Each of them gets a line with what came of it. -->
<script lang="ts">
  import { act } from "../api/act.svelte";
  import { Attempt } from "../api/attempt.svelte";
  import type { Vm } from "../api/types";
  import { desire, move, protect, takeSnapshot } from "../api/vms";
  import { connection } from "../live/connection.svelte";
  import { cutOff, hindrance } from "../rights";
  import { count, list } from "../words/amounts";
  import { LEVELS } from "../words/levels";
  import { outcomeOf } from "../words/outcome";
  import { quoted } from "../words/quoted";
  import Button from "./Button.svelte";
  import Dialog from "./Dialog.svelte";
  import JobHere from "./JobHere.svelte";
  import Mark from "./Mark.svelte";

  const { vms, clear }: { vms: Vm[]; clear: () => void } = $props();
  interface Choice {
    name: string;
    text: string;
    /** The same as a command, for all of them. */
    command: string;
    act: (vm: Vm) => Promise<unknown>;
  }

  const store = connection.store;
  let open = $state<"Start" | "Shut down" | "Snapshot" | "Protect" | "Move" | null>(null);
  /** The VMs that the open dialog is about. Others can be chosen or deleted meanwhile. */
  let lines = $state.raw<{ vm: Vm; attempt: Attempt }[]>([]);
  let isBegun = $state(false);
  const off = $derived(vms.map((vm) => hindrance("operator", vm)).find(Boolean) ?? "");
  const names = $derived(lines.map(({ vm }) => quoted(vm.name)).join(" "));

  const choices = $derived.by((): Choice[] => {
    switch (open) {
      case "Start":
        return [{ name: "Start them", text: "Each VM starts on one of its hosts.", command: `ev vm-start ${names}`, act: (vm) => desire(vm, "running") }];
      case "Shut down":
        return [{ name: "Shut them down", text: "Each guest saves its data and ends. It stays off until somebody starts it.", command: `ev vm-shutdown ${names}`, act: (vm) => desire(vm, "shutdown") }];
      case "Snapshot":
        return [
          {
            name: "Take the snapshots",
            text: "Each snapshot has all disks of its VM at one instant. The VMs keep running.",
            command: `for vm in ${names}; do ev vm-snapshot "$vm"; done`,
            act: (vm) => takeSnapshot(vm),
          },
        ];
      case "Protect":
        return LEVELS.filter(({ level }) => level > 0).map(({ level, promise }) => ({
          name: `Protect at Level ${level}`,
          text: promise,
          command: `for vm in ${names}; do ev vm-protect "$vm" --level ${level}; done`,
          act: (vm) => protect(vm, level),
        }));
      case "Move":
        return store.hosts.map(({ name }) => ({
          name: `Move them to ${name}`,
          text: `Each VM continues to run, and then continues on ${name}. Its clients keep their connections.`,
          command: `for vm in ${names}; do ev vm-move "$vm" --to ${quoted(name)} --no-wait; done`,
          act: (vm) => move(vm, name),
        }));
      case null:
        return [];
    }
  });

  function show(what: typeof open) {
    lines = vms.map((vm) => ({ vm, attempt: new Attempt() }));
    isBegun = false;
    open = what;
  }
  async function run(choice: Choice) {
    isBegun = true;
    for (const { vm, attempt } of lines) {
      await attempt.make(() => act(() => choice.act(vm)));
      // The person did not give the password. It would be asked for once more for each VM.
      if (attempt.problem?.error === "unauthorized") return;
    }
  }
</script>

<div class="bar">
  <b role="status">{count(vms.length, "VM")} chosen</b>
  <Button {off} onclick={() => show("Start")}>Start</Button>
  <Button {off} onclick={() => show("Shut down")}>Shut down</Button>
  <Button {off} onclick={() => show("Snapshot")}>Snapshot</Button>
  <Button {off} onclick={() => show("Protect")}>Protect</Button>
  <Button {off} onclick={() => show("Move")}>Move to …</Button>
  <Button onclick={clear}>Choose none</Button>
</div>
{#if open}
  <Dialog help="console#what-it-does" title="{open} {count(lines.length, 'VM')}" close={() => (open = null)} isDone={isBegun}>
    {#if isBegun}
      <ul aria-live="polite">
        {#each lines as { vm, attempt } (vm.uuid)}
          {const outcome = $derived(outcomeOf(attempt, [vm.name, ...vm.hosts]))}
          <li>
            {#each attempt.jobs as number (number)}<b>{vm.name}</b><JobHere {number} />
            {:else}<Mark kind={outcome.kind} /> <b>{vm.name}</b>: {outcome.words}{/each}
          </li>
        {/each}
      </ul>
    {:else}
      <p>{list(lines.map(({ vm }) => vm.name))}</p>
      {#each choices as choice (choice.name)}
        <section>
          <p>{choice.text}</p>
          <small>The same as a command: <code>{choice.command}</code></small>
          <button class={["button", { first: choices.length === 1 }]} disabled={cutOff() !== ""} onclick={() => run(choice)}>{choice.name}</button>
        </section>
      {/each}
      {#if open === "Protect"}<p class="quiet">A VM that can’t be protected at this level stays as it is, and its line says why.</p>{/if}
      {#if open === "Move"}<p class="quiet">A VM that can’t move there stays where it is, and its line says why.</p>{/if}
    {/if}
  </Dialog>
{/if}

<style>
  .bar {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 8px;
    margin-bottom: 12px;
  }
  li {
    padding: 5px 0;
    overflow-wrap: anywhere;
  }
  section {
    display: grid;
    gap: 5px;
    justify-items: start;
    padding: 12px 0;
  }
</style>
