<!-- Changes the note of a VM, a snapshot or a backup. -->
<script lang="ts">
  import { untrack } from "svelte";
  import Dialog from "./Dialog.svelte";
  import Form from "./Form.svelte";

  const { of, old = "", save, close }: { of: string; old?: string; save: (text: string) => Promise<unknown>; close: () => void } = $props();
  let text = $state(untrack(() => old));
</script>

<Dialog help="console#notes" title="About {of}" {close}>
  <Form button="Save the note" send={() => save(text)} after={close}>
    <label>Note <textarea rows="5" dir="auto" bind:value={text}></textarea><small>In any language. Viewers can read it too</small></label>
  </Form>
</Dialog>
