<!-- Deleted VMs whose disks are still kept. -->
<script lang="ts">
  import { act } from "../api/act.svelte";
  import { Attempt } from "../api/attempt.svelte";
  import { api, ask } from "../api/client";
  import type { DeletedVm } from "../api/types";
  import { pathOf } from "../api/names";
  import { connection } from "../live/connection.svelte";
  import { hindrance } from "../rights";
  import { size, when } from "../words/amounts";
  import { quoted } from "../words/quoted";
  import Ask from "./Ask.svelte";
  import Button from "./Button.svelte";
  import Outcome from "./Outcome.svelte";

  const store = connection.store;
  let deleted = $state.raw<DeletedVm[]>([]);
  /** Other names for VMs that are restored, by their UUIDs: the old one can be taken meanwhile. */
  let names = $state<Record<string, string>>({});
  let purged = $state.raw<DeletedVm | null>(null);
  const attempt = new Attempt();
  const off = $derived(hindrance("administrator"));

  const number = $derived(store.vms.length);

  const load = () =>
    ask(api().GET("/v1/deleted-vms"))
      .then((found) => (deleted = found))
      .catch(() => undefined);
  // The list is asked for again when a VM has come or gone.
  $effect(() => {
    void number;
    void load();
  });

  const restore = (vm: DeletedVm) => attempt.make(() => act(() => ask(api().POST("/v1/deleted-vms/{vm}/restore", { ...pathOf(vm), body: { name: names[vm.uuid] || null } }))));
  const purge = (vm: DeletedVm) => ({
    name: "Remove its disks",
    text: "The space is free at once. Nothing can restore the disks.",
    command: `ev vm-purge ${quoted(vm.name)}`,
    danger: true,
    act: async () => {
      await ask(api().DELETE("/v1/deleted-vms/{vm}", pathOf(vm)));
      await load();
    },
  });
</script>

{#if deleted.length}
  <section class="panel">
    <h2>Deleted</h2>
    <Outcome {attempt} />
    <ul>
      {#each deleted as vm (vm.uuid)}
        <li>
          <span><b>{vm.name}</b> <small>kept until {vm.is_only_copy ? "you remove it" : when(vm.kept_until, store.time)}{vm.bytes == null ? "" : `, ${size(vm.bytes)}`}</small></span>
          <input aria-label="Another name for {vm.name}" placeholder={vm.name} maxlength="200" bind:value={names[vm.uuid]} />
          <Button {off} onclick={() => void restore(vm)}>Restore</Button>
          <Button danger {off} onclick={() => (purged = vm)}>Remove for good</Button>
        </li>
      {/each}
    </ul>
  </section>
{/if}
{#if purged}<Ask help="repair#deleted-vms-and-old-disks" title="Remove the disks of {purged.name}?" choices={[purge(purged)]} mustType={purged.name} close={() => (purged = null)} />{/if}

<style>
  section {
    margin-top: 16px;
  }
  li {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 10px;
    padding: 4px 0;
    overflow-wrap: anywhere;
  }
  span {
    flex: 1;
    min-width: 200px;
  }
</style>
