<!-- Types a text on the guest's keyboard, or presses keys that the browser would keep for itself. -->
<script lang="ts">
  import { api, ask } from "../api/client";
  import { pathOf } from "../api/names";
  import type { Vm } from "../api/types";
  import Dialog from "./Dialog.svelte";
  import Form from "./Form.svelte";

  const { vm, what, close }: { vm: Vm; what: "text" | "keys"; close: () => void } = $props();
  const LAYOUTS = { us: "English (US)", gb: "English (UK)", de: "German", fr: "French" };
  const USUAL_KEYS = ["Win", "Win+R", "Win+L", "Alt+Tab", "Alt+F4", "Ctrl+Shift+Esc", "Ctrl+Alt+F1", "Ctrl+Alt+F2", "F8", "Print"];
  const list = $props.id();
  const kept = $derived(`evenkeel.layout.${vm.uuid}`);
  let layout = $derived(localStorage.getItem(kept) ?? "us");
  let entered = $state("");

  async function send(): Promise<void> {
    const body = what === "text" ? { text: entered, keys: [], layout } : { text: "", keys: [entered], layout };
    localStorage.setItem(kept, layout);
    await ask(api().POST("/v1/vms/{vm}/keys", { ...pathOf(vm), body }));
    close();
  }
</script>

<Dialog help="console#the-guests-screen" title="{what === 'text' ? 'Type a text' : 'Press keys'} in {vm.name}" {close}>
  <Form button={what === "text" ? "Type it" : "Press them"} {send}>
    {#if what === "text"}
      <label>
        Text
        <textarea required rows="4" autocomplete="off" autocapitalize="off" spellcheck="false" bind:value={entered}></textarea>
        <small>Paste up to 1,000 characters. A line break is the key Enter</small>
      </label>
    {:else}
      <label>Keys <input required {list} autocomplete="off" bind:value={entered} /><small>Such as Win+R or Ctrl+Alt+F2</small></label>
      <datalist id={list}>
        {#each USUAL_KEYS as keys (keys)}<option value={keys}></option>{/each}
      </datalist>
    {/if}
    <label>
      Keyboard layout in the guest
      <select bind:value={layout}>
        {#each Object.entries(LAYOUTS) as [code, name] (code)}<option value={code}>{name}</option>{/each}
      </select>
      <small>Caps Lock must be off there</small>
    </label>
  </Form>
</Dialog>
