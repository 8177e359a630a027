<!-- The second step of the setup, and later changes: from which pool this one keeps copies, and how. -->
<script lang="ts">
  import { untrack } from "svelte";
  import { api, ask } from "../api/client";
  import { fieldsOf, KEPT, settingsOf } from "../api/sources";
  import type { Done, Sites } from "../api/types";
  import Dialog from "./Dialog.svelte";
  import Form from "./Form.svelte";

  const { old, close }: { old: Sites["sources"][number] | undefined; close: () => void } = $props();
  const fields = $state(untrack(() => fieldsOf(old)));
  let isDone = $state(false);

  async function save(): Promise<Done> {
    const asked = { params: { path: { site: fields.name.trim() } }, body: settingsOf(fields, old) };
    const done = await ask(old || isDone ? api().POST("/v1/sites/sources/{site}", asked) : api().PUT("/v1/sites/sources/{site}", asked));
    isDone = true;
    return done;
  }
</script>

<Dialog
  wide
  help="standby-site#set-it-up"
  title={old ? `The copies from ${old.name}` : "Step 2 of 2: keep copies of another pool"}
  {isDone}
  {close}
>
  <div class="stack">
    {#if !old}<p>Step 1 is <b>Add a standby site</b> in the other pool’s console. It shows the first three entries.</p>{/if}
    <Form button={old || isDone ? "Save" : "Check and begin"} send={save} after={close}>
      {#if !old}<label>Name of the other pool <input required maxlength="63" bind:value={fields.name} /></label>{/if}
      <label>Addresses of its hosts <input required bind:value={fields.addresses} /></label>
      <label>
        Token <input type="password" autocomplete="off" required={!old} bind:value={fields.token} />{#if old}<small>
            Only if it is new
          </small>{/if}
      </label>
      <label>VMs <input bind:value={fields.vms} /><small>Their names, or label=NAME. Empty: all that it offers</small></label>
      <label>Minutes between two rounds <input type="number" required min="0" step="any" bind:value={fields.minutes} /></label>
      <label>Limit in Mbit/s <input type="number" min="0" step="any" bind:value={fields.mbit} /><small>Empty: no limit</small></label>
      <label>Networks <input placeholder="plant=vm" bind:value={fields.networks} /><small>THERE=HERE, if their names differ</small></label>
      <label>Backup target for the first copies <input bind:value={fields.backups} /><small>Empty: all data crosses the link</small></label>
      {#each KEPT as [rule, word] (rule)}
        <label>{word} states to keep <input type="number" required min="0" max="50" bind:value={fields.keep[rule]} /></label>
      {/each}
    </Form>
  </div>
</Dialog>
