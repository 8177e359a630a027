<!-- Starts VMs from their copies: as the second step of a planned failover, or after a disaster. -->
<script lang="ts">
  import { untrack } from "svelte";
  import { api, ask } from "../api/client";
  import type { Done, Sites } from "../api/types";
  import { connection } from "../live/connection.svelte";
  import { originWords } from "../words/copies";
  import { quoted } from "../words/quoted";
  import Dialog from "./Dialog.svelte";
  import Form from "./Form.svelte";
  import SiteVms from "./SiteVms.svelte";

  const { copies, close }: { copies: Sites["vms"]; close: () => void } = $props();
  const vms = $derived(
    copies.map((one) => ({ vm: one.vm, words: originWords(one, connection.store.time), isReady: !!one.taken || one.has_own_data })),
  );
  /** The loss of one site says nothing about another one. */
  const hasOneSource = $derived(new Set(copies.map((one) => one.source)).size === 1);
  let chosen = $state(untrack(() => vms.filter((one) => one.isReady && hasOneSource).map((one) => one.vm)));
  let isDisaster = $state(false);
  let older = $state("");
  let compares = $state(false);
  const compare = $derived(compares && !isDisaster);
  let typed = $state("");
  let isDone = $state(false);
  const snapshot = $derived((isDisaster && older.trim()) || null);

  function obstacle(): string {
    if (isDone) return "The VMs are starting.";
    if (chosen.length === 0) return "Choose a VM.";
    return isDisaster && typed.trim().toLowerCase() !== "off" ? "Confirm that the other site is off." : "";
  }
  async function send(): Promise<Done> {
    const done = await ask(api().POST("/v1/sites/start", { body: { vms: chosen, other_site_is_off: isDisaster, snapshot, compare } }));
    isDone = true;
    return done;
  }
</script>

<Dialog help="standby-site#a-planned-failover" title="Start copies on this site" {isDone} {close}>
  <div class="stack">
    <p>
      {#if isDisaster}
        <b>All changes since each copy will be missing.</b> Make sure that the other site’s hosts are off, and stay off. Otherwise the VMs run
        twice.
      {:else}
        The last changes arrive first, so no data is lost. Then the VMs start in their order.
      {/if}
    </p>
    <Form button="Start the VMs" {send} after={close} off={obstacle()}>
      <label>
        The other site <select bind:value={isDisaster}>
          <option value={false}>Has handed the VMs over</option><option value={true}>Is lost</option>
        </select>
      </label>
      <SiteVms {vms} bind:chosen />
      {#if isDisaster}
        <label>Older state <input bind:value={older} /><small>The name of a snapshot, for one VM. Empty: the newest</small></label>
        <label>To confirm, type “off” <input autocomplete="off" bind:value={typed} /></label>
      {:else}<label>
          Compare first <select bind:value={compares}>
            <option value={false}>A part of the data</option><option value={true}>All data</option>
          </select><small>The VMs stay off meanwhile</small>
        </label>
      {/if}
    </Form>
    <small>
      The same as a command: <code>
        ev standby-start {chosen.join(" ")}
        {isDisaster ? "--other-site-is-off" : compare ? "--compare" : ""}
        {snapshot ? `--snapshot ${quoted(snapshot)}` : ""}
      </code>
    </small>
  </div>
</Dialog>
