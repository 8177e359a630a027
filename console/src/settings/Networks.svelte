<!-- The networks that VMs can be connected to, and how each host is connected with them. -->
<script lang="ts">
  import { api, ask } from "../api/client";
  import type { Network } from "../api/types";
  import { headingsOfCards } from "../cards";
  import { connection } from "../live/connection.svelte";
  import { said } from "../live/said";
  import Ask from "../parts/Ask.svelte";
  import Button from "../parts/Button.svelte";
  import Dialog from "../parts/Dialog.svelte";
  import Form from "../parts/Form.svelte";
  import Mark from "../parts/Mark.svelte";
  import Scroll from "../parts/Scroll.svelte";
  import { hindrance, lacks } from "../rights";
  import { quoted } from "../words/quoted";
  import { changedSettings, connection as ofHost, fromFields, NEW, toFields, type NetworkFields } from "./networks";
  import UplinkFields from "./UplinkFields.svelte";

  const store = connection.store;
  const networks = $derived(store.pool?.networks ?? []);
  const vms = (network: Network) => store.vms.filter((vm) => vm.nics.some((nic) => nic.network === network.name)).length;
  let name = $state("");
  let bridge = $state("");
  let fields = $state({ ...NEW });
  /** The network as it was when the person began to change it, and the fields for that. */
  let changed = $state<{ before: Network; fields: NetworkFields } | null>(null);
  let removed = $state.raw<Network | null>(null);
  const off = $derived(hindrance("administrator"));
  const path = ({ uuid }: Network) => ({ params: { path: { network: `uuid=${uuid}` } } });

  async function add() {
    await ask(api().POST("/v1/networks", { body: { name, bridge: bridge || null, settings: fromFields(fields) } }));
    name = bridge = "";
    fields = { ...NEW };
  }
  async function change() {
    if (!changed) return;
    const { before, fields } = changed;
    const present = networks.find((network) => network.uuid === before.uuid) ?? before;
    await ask(api().PUT("/v1/networks/{network}", { ...path(before), body: changedSettings(present.settings, before.settings, fields) }));
    changed = null;
  }
  const removal = (network: Network) => ({
    name: "Remove",
    text: "Its uplinks no longer lead to VMs. The pool refuses this while VMs use the network.",
    command: `ev network-remove ${quoted(network.name)}`,
    danger: true,
    act: () => ask(api().DELETE("/v1/networks/{network}", path(network))),
  });
</script>

<Scroll label="Networks">
  <table class="cards" style={headingsOfCards(["", "Hosts", "VLAN", "Bridge", "VMs"])}>
    <thead><tr><th>Network</th><th>Hosts</th><th>VLAN</th><th>Bridge on each host</th><th class="number">VMs</th><th><span class="unseen">Actions</span></th></tr></thead>
    <tbody>
      {#each networks as network (network.uuid)}
        <tr>
          <th scope="row">{network.name}</th>
          <td>
            {#each network.hosts as host (host.host)}
              {const { kind, text } = $derived(ofHost(host))}
              <div><Mark {kind} size={13} /> {host.host}: {text} {#if host.trouble}<small>{said(host.trouble)}</small>{/if}</div>
            {/each}
          </td>
          <!-- A pool master of an earlier version does not send the settings. -->
          <td>{network.settings?.vlan ?? "none"}</td>
          <td><code>{network.bridge}</code></td>
          <td class="number">{vms(network)}</td>
          <td>
            {#if network.settings}<Button {off} onclick={() => (changed = { before: network, fields: toFields(network.settings) })}>Change</Button>{/if}
            <Button danger {off} onclick={() => (removed = network)}>Remove</Button>
          </td>
        </tr>
      {:else}
        <tr><td colspan="6" class="empty">VMs can’t reach anybody yet.</td></tr>
      {/each}
    </tbody>
  </table>
</Scroll>
<Form button="Add a network" send={add} off={lacks("administrator")}>
  <label>Name <input required bind:value={name} /></label>
  <UplinkFields bind:fields />
  <label>Bridge <input bind:value={bridge} /><small>Name of the Linux bridge on each host. Empty: derived from the name</small></label>
</Form>
{#if changed}
  <Dialog help="networks" title="Change {changed.before.name}" close={() => (changed = null)}>
    <p class="quiet">While VMs that use the network run, the pool refuses each change that would disconnect them.</p>
    <Form button="Save" send={change} off={lacks("administrator")}><UplinkFields bind:fields={changed.fields} /></Form>
  </Dialog>
{/if}
{#if removed}<Ask help="networks" title="Remove {removed.name}?" choices={[removal(removed)]} close={() => (removed = null)} />{/if}

<style>
  p {
    margin-bottom: 12px;
  }
</style>
