<!-- The isolation address: by it, one of two hosts continues without the other. -->
<script lang="ts">
  import { api, ask } from "../api/client";
  import { connection } from "../live/connection.svelte";
  import Ask from "../parts/Ask.svelte";
  import Button from "../parts/Button.svelte";
  import Mark from "../parts/Mark.svelte";
  import { hindrance } from "../rights";
  import { reachOf } from "../words/isolation";

  const pool = $derived(connection.store.pool);
  const present = $derived(pool?.isolation ?? null);
  const reach = $derived(present && reachOf(present));
  let entered = $state("");
  /** The address that the person is asked about. Empty: none any more. */
  let chosen = $state<string | null>(null);

  const choice = $derived.by(() => {
    const address = chosen ?? "";
    const act = () => ask(api().PUT("/v1/settings", { body: { isolation_address: address } }));
    const text = address
      ? "If both hosts reach this address but not each other, both run the protected VMs, with different data. You must then decide which data is right. A quorum server on a third machine prevents this."
      : "If a host fails, the other one may not continue its VMs.";
    return { name: address ? `Use ${address}` : "Stop using it", text, command: `ev pool-set --isolation-address ${address || "none"}`, danger: true, act };
  });
</script>

<section class="panel">
  <h3>Two hosts without a quorum server</h3>
  <p>A host continues alone if the other one is silent and this address answers. Choose a device through which the hosts are connected, such as their switch or gateway.</p>
  {#if present && reach}<p><Mark kind={reach.kind} /> <code>{present.address}</code>: {reach.text}</p>{/if}
  <label>Isolation address <input placeholder="192.0.2.1" bind:value={entered} /></label>
  <div>
    <Button off={hindrance("administrator") || (entered.trim() ? "" : "Enter an address first.")} onclick={() => (chosen = entered.trim())}>Use this address</Button>
    {#if present}<Button danger off={hindrance("administrator")} onclick={() => (chosen = "")}>Stop using it</Button>{/if}
  </div>
</section>
{#if chosen !== null}<Ask help="two-hosts#two-hosts-without-a-third-machine" title="{choice.name}?" choices={[choice]} close={() => (chosen = null)} after={() => (entered = "")} />{/if}

<style>
  section {
    display: grid;
    gap: 8px;
    justify-items: start;
  }
</style>
