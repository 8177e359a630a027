<!-- Something that must be answered first. Escape and its last button close it, and then the focus is where it was. -->
<script lang="ts">
  import type { Snippet } from "svelte";
  import Help from "./Help.svelte";

  const { title, help, close, isDone = false, wide = false, children }: { wide?: boolean; title: string; help: string; close: () => void; isDone?: boolean; children: Snippet } = $props();
  const id = $props.id();
  let dialog: HTMLDialogElement;

  $effect(() => {
    const before = document.activeElement;
    dialog.showModal();
    // The Enter that has opened this dialog, and is still held down, must not press its first button.
    dialog.addEventListener("keydown", (event) => event.repeat && event.key === "Enter" && event.preventDefault());
    return () => before instanceof HTMLElement && before.focus();
  });
</script>

<dialog class={{ wide }} bind:this={dialog} onclose={close} aria-labelledby={id}>
  <h2 {id}>{title}</h2>
  {@render children()}
  <p><button class="button" type="button" onclick={() => dialog.close()}>{isDone ? "Close" : "Cancel"}</button> <Help {help} /></p>
</dialog>

<style>
  dialog {
    width: min(520px, calc(100vw - 28px));
    padding: 22px;
    overflow-wrap: anywhere;
  }
  .wide {
    width: min(760px, calc(100vw - 28px));
  }
  dialog > :global(form) {
    padding: 0;
    border: 0;
  }
  h2 {
    font-size: 18px;
    margin-bottom: 10px;
  }
  p {
    margin-top: 12px;
    display: flex;
    flex-direction: row-reverse;
    align-items: center;
    justify-content: space-between;
  }
</style>
