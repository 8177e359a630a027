<!-- The first step of a planned failover: VMs shut down, and only the standby site can start them. -->
<script lang="ts">
  import { untrack } from "svelte";
  import { api, ask } from "../api/client";
  import type { Sites } from "../api/types";
  import { connection } from "../live/connection.svelte";
  import { copyWords } from "../words/copies";
  import Dialog from "./Dialog.svelte";
  import Form from "./Form.svelte";
  import SiteVms from "./SiteVms.svelte";

  const { sites, close }: { sites: Sites["standbys"]; close: () => void } = $props();
  let to = $state(untrack(() => sites[0]?.name ?? ""));
  const copies = $derived(sites.find((site) => site.name === to)?.copies ?? []);
  const vms = $derived(
    copies.map((one) => ({ vm: one.vm, words: copyWords(one, connection.store.time), isReady: one.state === "current" })),
  );
  let chosen = $derived(copies.filter((one) => one.state === "current").map((one) => one.vm));
  let isDone = $state(false);

  async function send(): Promise<void> {
    await ask(api().POST("/v1/sites/hand-over", { body: { vms: chosen, to } }));
    isDone = true;
  }
</script>

<Dialog help="standby-site#a-planned-failover" title="Step 1 of 2: hand VMs over" {isDone} {close}>
  <div class="stack">
    {#if isDone}
      <p role="status">
        The guests are shutting down. When the list says “Handed over”, choose <b>Start copies here</b> in the console of {to}.
      </p>
    {:else}
      <p>These VMs shut down, and stay off until you start them on the standby site. No data is lost.</p>
      <Form button="Shut down and hand over" {send} off={chosen.length ? "" : "Choose a VM with a current copy."}>
        <label>
          Standby site <select bind:value={to}>
            {#each sites as { name } (name)}<option>{name}</option>{/each}
          </select>
        </label>
        <SiteVms {vms} bind:chosen />
      </Form>
      <small>The same as a command: <code>ev standby-hand-over {chosen.join(" ")} --to {to}</code></small>
    {/if}
  </div>
</Dialog>
