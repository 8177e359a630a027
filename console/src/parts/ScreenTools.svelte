<!-- The buttons above a guest's screen: keys, a text, the CD, and full screen. -->
<script lang="ts">
  import { api, ask } from "../api/client";
  import { pathOf } from "../api/names";
  import type { Vm } from "../api/types";
  import { session } from "../session.svelte";
  import { quoted } from "../words/quoted";
  import Ask from "./Ask.svelte";
  import Cd from "./Cd.svelte";
  import Dialog from "./Dialog.svelte";
  import Typing from "./Typing.svelte";

  /** `frame` has the screen and these buttons. */
  const { vm, frame }: { vm: Vm; frame: HTMLElement } = $props();
  let opens = $state<"attention" | "keys" | "text" | "cd" | null>(null);
  let fullscreenElement = $state<Element | null>(null);
  const attention = $derived({
    name: "Press the keys",
    text: "Windows then asks you to sign in. Linux usually restarts.",
    command: `ev vm-keys ${quoted(vm.name)} ctrl+alt+del`,
    act: async () => {
      await ask(api().POST("/v1/vms/{vm}/keys", { ...pathOf(vm), body: { text: "", keys: ["ctrl+alt+del"], layout: null } }));
      return { notes: [], job: null };
    },
  });
  const giveKeyboardToGuest = (): void => frame.querySelector("canvas")?.focus();

  function close(): void {
    opens = null;
    // The dialog first gives the focus back to its button.
    setTimeout(giveKeyboardToGuest);
  }

  async function toggleFullScreen(): Promise<void> {
    await (fullscreenElement ? document.exitFullscreen() : frame.requestFullscreen());
    giveKeyboardToGuest();
  }
</script>

<svelte:document bind:fullscreenElement />
<div role="group" aria-label="At the machine">
  <button class="button" onclick={() => (opens = "attention")}>Ctrl+Alt+Del</button>
  <button class="button" onclick={() => (opens = "keys")}>Other keys</button>
  <button class="button" onclick={() => (opens = "text")}>Paste text</button>
  {#if !session.pool}<button class="button" onclick={() => (opens = "cd")}>CD</button>{/if}
  {#if document.fullscreenEnabled}<button class="button" onclick={toggleFullScreen}>
      {fullscreenElement ? "Leave full screen" : "Full screen"}
    </button>{/if}
</div>
{#if opens === "attention"}
  <Ask help="console#the-guests-screen" title="Press Ctrl+Alt+Del in {vm.name}?" choices={[attention]} {close} />
{:else if opens === "cd"}
  <Dialog help="hardware#cds-and-booting" title="CD of {vm.name}" isDone {close}><Cd {vm} /></Dialog>
{:else if opens}
  <Typing {vm} what={opens} {close} />
{/if}

<style>
  div {
    display: flex;
    flex-wrap: wrap;
    gap: 6px;
  }
</style>
