<!-- The note of a VM. -->
<script lang="ts">
  import { api, ask } from "../api/client";
  import { pathOf } from "../api/names";
  import type { Vm } from "../api/types";
  import { hindrance } from "../rights";
  import Button from "./Button.svelte";
  import NoteForm from "./NoteForm.svelte";

  const { vm }: { vm: Vm } = $props();
  let isOpen = $state(false);
  const save = (text: string) => ask(api().PUT("/v1/vms/{vm}/note", { ...pathOf(vm), body: { text } }));
</script>

<div class={{ panel: vm.note }}>
  {#if vm.note}<p class="note" dir="auto">{vm.note}</p>{/if}
  <Button off={hindrance("operator", vm)} onclick={() => (isOpen = true)}>{vm.note ? "Edit the note" : "Add a note"}</Button>
</div>
{#if isOpen}<NoteForm of={vm.name} old={vm.note} {save} close={() => (isOpen = false)} />{/if}

<style>
  div {
    display: flex;
    flex-wrap: wrap;
    align-items: start;
    justify-content: space-between;
    gap: 10px;
  }
</style>
