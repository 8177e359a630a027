<!-- Ends a conflict between two sites: this one shuts the VM down, and gives up its claim. -->
<script lang="ts">
  import { api, ask } from "../api/client";
  import { pathOf } from "../api/names";
  import { desire } from "../api/vms";
  import { connection } from "../live/connection.svelte";
  import Dialog from "./Dialog.svelte";
  import Form from "./Form.svelte";

  const { name, close }: { name: string; close: () => void } = $props();
  const vm = $derived(connection.store.vms.find((one) => one.name === name));
  const isDone = $derived(vm?.sites?.here?.state !== "conflict");
</script>

<Dialog help="standby-site#the-old-site-returns" title="Which site has the right data of {name}?" {isDone} {close}>
  <div class="stack">
    {#if vm && !isDone}
      <p>If this site has it, continue in the other site’s console. Otherwise take two steps here.</p>
      <Form button="Shut it down" send={() => desire(vm, "shutdown")} off={vm.power === "off" ? "It is off." : ""}>
        <p>1. The guest on this site must be off.</p>
      </Form>
      <Form
        button="Give way"
        send={() => ask(api().POST("/v1/vms/{vm}/yield", pathOf(vm)))}
        off={vm.power === "off" ? "" : "It is still on."}
      >
        <p>2. It becomes a copy. Its data here is kept.</p>
      </Form>
      <small>The same as a command: <code>ev standby-yield {name}</code></small>
    {:else}
      <p role="status">The conflict is over. To bring the VM back to its first site, choose <b>Fail back</b>.</p>
    {/if}
  </div>
</Dialog>
