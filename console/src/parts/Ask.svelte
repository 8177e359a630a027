<!-- Says what an action will do, and stays open until the pool has accepted it. -->
<script lang="ts">
  import { act } from "../api/act.svelte";
  import { Attempt } from "../api/attempt.svelte";
  import { cutOff } from "../rights";
  import { session } from "../session.svelte";
  import Dialog from "./Dialog.svelte";
  import Outcome from "./Outcome.svelte";

  interface Choice {
    name: string;
    /** What it will do. */
    text: string;
    /** The same as a command. */
    command: string;
    danger?: boolean;
    act: () => Promise<unknown>;
  }
  interface Props {
    title: string;
    help: string;
    choices: Choice[];
    close: () => void;
    /** Follows when the pool has accepted it and the person has read the notes. */
    after?: () => void;
    /** Data can be lost. So the person has to type this text first. */
    mustType?: string;
  }
  const { title, help, choices, close, after, mustType = "" }: Props = $props();

  const attempt = new Attempt();
  let chosen = $state.raw<Choice | null>(null);
  let typed = $state("");
  /** The pool has accepted it, and has said something that the person should read. */
  const isDone = $derived((attempt.done?.notes.length ?? 0) > 0);
  const off = $derived(cutOff() || (session.onlyLooks ? `This is possible only in the console of ${session.pool} itself.` : ""));

  let isAccepted = false;
  let isOver = false;

  async function run(choice: Choice) {
    chosen = choice;
    isAccepted = await attempt.make(() => act(choice.act));
    if (isAccepted && !isDone) end();
  }
  function end() {
    // The person can close the dialog while the pool is still being asked.
    if (isOver) return;
    isOver = true;
    close();
    if (isAccepted) after?.();
  }
</script>

<Dialog {title} {help} close={end} {isDone}>
  {#if mustType && !isDone}<label>To be sure, type <b>{mustType}</b> <input autocomplete="off" bind:value={typed} /></label>{/if}
  <ul>
    {#each isDone ? [] : choices as choice (choice.name)}
      <li>
        <p>{choice.text}</p>
        <small>The same as a command: <code>{choice.command}</code></small>
        <button class={["button named", { first: choices.length === 1 && !choice.danger, danger: choice.danger }]} disabled={attempt.isBusy || off !== "" || (mustType !== "" && typed !== mustType)} onclick={() => run(choice)}>
          {attempt.isBusy && chosen === choice ? "Asking the pool …" : choice.name}
        </button>
      </li>
    {/each}
  </ul>
  <Outcome {attempt} />
  {#if off}<p>{off}</p>{/if}
</Dialog>

<style>
  li {
    display: grid;
    gap: 5px;
    justify-items: start;
    padding: 12px 0;
  }
  li + li {
    border-top: 1px solid var(--hair);
  }
</style>
