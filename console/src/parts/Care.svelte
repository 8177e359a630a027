<!-- What is done with a VM's disks and with the VM itself, rarely: compare, repair, put back, go back to an older state, delete. -->
<script lang="ts">
  import { api, ask } from "../api/client";
  import { pathOf } from "../api/names";
  import type { Disk, Vm } from "../api/types";
  import { deletedKeptFor } from "../api/vms";
  import { connection } from "../live/connection.svelte";
  import { hindrance, lacks } from "../rights";
  import { go, router } from "../router.svelte";
  import { capital, list, size, span, when } from "../words/amounts";
  import { quoted } from "../words/quoted";
  import { diskName } from "../words/vm";
  import Ask from "./Ask.svelte";
  import Button from "./Button.svelte";
  import Mark from "./Mark.svelte";

  const { vm }: { vm: Vm } = $props();
  const titles = $derived({
    compare: `Compare the replicas of ${vm.name}?`,
    repair: `Which host has the right data of ${vm.name}?`,
    "put-back": `Put the replaced blocks of ${vm.name} back?`,
    revert: `Take ${vm.name} back to an older state?`,
    delete: `Delete ${vm.name}?`,
  });
  type What = keyof typeof titles;

  const store = connection.store;
  /** The address names the dialog, so that alerts and the search can lead to it. */
  const open = $derived(router.chosen("do") as What | "");
  const show = (what: What | "") => router.choose({ do: what });

  /** For how long the disks of a deleted VM are kept, in seconds. Until the pool has said it, the worst is assumed. */
  let keptFor = $state(0);
  $effect(() => {
    if (open === "delete") void deletedKeptFor().then((seconds) => (keptFor = seconds));
  });

  const offOperator = $derived(hindrance("operator", vm));
  const offAdministrator = $derived(hindrance("administrator"));
  const isMirrored = $derived(vm.level > 0 && vm.hosts.length === 2);
  const isDown = $derived(vm.power === "off" ? "" : "Shut it down first.");
  const differences = ({ comparison }: Disk) => (comparison ? comparison.different_bytes - comparison.repaired_bytes : 0);
  const differing = $derived(vm.disks.filter((disk) => differences(disk) > 0));
  /** Hosts that keep the blocks which a repair has replaced there. */
  const keepers = $derived(vm.hosts.filter((host) => vm.disks.some((disk) => disk.replicas.some((one) => one.host === host && one.replaced_bytes > 0))));

  const verify = (from: string | null, disk: number | null) => () => ask(api().POST("/v1/vms/{vm}/verify", { ...pathOf(vm), body: { repair_from: from, disk } }));
  const choices = $derived.by(() => {
    switch (open) {
      case "compare":
        return [{ name: "Compare", text: "Both replicas of each disk are read and compared. Nothing is changed. The guest continues.", command: `ev disk-verify ${quoted(vm.name)}`, act: verify(null, null) }];
      case "repair": {
        // The blocks of a guest must not change while it runs.
        const hosts = vm.hosts.filter((host) => vm.power === "off" || host === vm.active);
        return differing.flatMap((disk) =>
          hosts.map((host) => ({
            name: `${capital(diskName(disk))}: ${host} is right`,
            text: `Where the replicas differ, the blocks of ${host} replace those of the other host. That host keeps the old ones, and they can be put back.${
              vm.power === "off" ? "" : ` If the other host is right, shut ${vm.name} down first.`
            }`,
            command: `ev disk-verify ${quoted(vm.name)} --disk ${disk.index} --repair-from ${quoted(host)}`,
            act: verify(host, disk.index),
          })),
        );
      }
      case "put-back":
        return keepers.map((host) => ({
          name: `Put them back on ${host}`,
          text: `Use this if a repair has chosen the wrong host. ${host} gets its old blocks back, except where the guest has written since. Then repair the other host from ${host}.`,
          command: `ev disk-put-back ${quoted(vm.name)} --host ${quoted(host)}`,
          act: () => ask(api().POST("/v1/vms/{vm}/put-back", { ...pathOf(vm), body: { host } })),
        }));
      case "revert":
        return vm.hosts.map((host) => ({
          name: `Go back to what ${host} kept`,
          text: `Use this if the host with the newest disks is lost. Switch that host off first: it may still run the VM. The disks return to the state that ${host} kept before its last copy. Everything that was written since is lost.`,
          command: `ev vm-revert ${quoted(vm.name)} --host ${quoted(host)} --give-up-newer-writes`,
          danger: true,
          act: () => ask(api().POST("/v1/vms/{vm}/revert", { ...pathOf(vm), body: { host, give_up_newer_writes: true } })),
        }));
      case "delete":
        return [
          {
            name: `Delete ${vm.name}`,
            text: keptFor === 0 ? "Its disks are removed at once, and nothing can restore them." : `Its disks are kept for ${span(keptFor)}. Until then, it can be restored from the list of VMs.`,
            command: `ev vm-delete ${quoted(vm.name)}`,
            danger: true,
            act: async () => {
              await ask(api().DELETE("/v1/vms/{vm}", pathOf(vm)));
              go("vms");
            },
          },
        ];
      default:
        return [];
    }
  });
  /** Why the open dialog can't be used by this person, or not now. */
  const forbidden = $derived(open === "revert" || open === "delete" ? lacks("administrator") || isDown : lacks("operator", vm));
</script>

<section class="panel">
  <h2>Disks and deletion</h2>
  {#each vm.disks as disk (disk.uuid)}
    {const comparison = $derived(disk.comparison)}
    {#if comparison}
      <p>
        <Mark kind={differences(disk) > 0 ? "bad" : "good"} />
        {capital(diskName(disk))}:
        {#if comparison.running}{size(comparison.compared_bytes)} of {size(comparison.total_bytes)} compared
        {:else}{differences(disk) > 0 ? `the replicas differ in ${size(differences(disk))}` : "the replicas are alike"}{comparison.ended ? `, as of ${when(comparison.ended, store.time)}` : ""}{/if}
      </p>
    {/if}
  {/each}
  {#if keepers.length}<p class="quiet">{list(keepers)} {keepers.length === 1 ? "keeps" : "keep"} the blocks that a repair has replaced there.</p>{/if}
  <div>
    {#if isMirrored}
      <Button off={offOperator} onclick={() => show("compare")}>Compare the replicas</Button>
      {#if differing.length}<Button off={offOperator} onclick={() => show("repair")}>Repair</Button>{/if}
      {#if keepers.length}<Button off={offOperator} onclick={() => show("put-back")}>Put replaced blocks back</Button>{/if}
      <Button danger off={offAdministrator || isDown} onclick={() => show("revert")}>Go back to an older state</Button>
    {/if}
    <Button danger named off={offAdministrator || isDown} onclick={() => show("delete")}>Delete {vm.name}</Button>
  </div>
  {#if isDown}<small>Shut {vm.name} down before you delete it{isMirrored ? ", or take it back to an older state" : ""}.</small>{/if}
</section>
{#if open && choices.length && !forbidden}
  <Ask help="repair" title={titles[open]} {choices} mustType={open === "revert" || (open === "delete" && keptFor === 0) ? vm.name : ""} close={() => show("")} />
{/if}

<style>
  div {
    display: flex;
    flex-wrap: wrap;
    gap: 8px;
    margin-top: 10px;
  }
  small {
    display: block;
    margin-top: 8px;
    overflow-wrap: anywhere;
  }
</style>
