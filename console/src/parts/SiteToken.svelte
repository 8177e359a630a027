<!-- The first step of the setup: the token with which a standby site reads this pool's VMs. -->
<script lang="ts">
  import { untrack } from "svelte";
  import { api, ask } from "../api/client";
  import type { Sites, StandbyToken } from "../api/types";
  import { choiceOf, choiceText } from "../words/copies";
  import Dialog from "./Dialog.svelte";
  import Form from "./Form.svelte";
  import Secret from "./Secret.svelte";

  const { known, name, close }: { known: Sites["standbys"]; name: string; close: () => void } = $props();
  let site = $state(untrack(() => name));
  const old = $derived(known.find((one) => one.name === site.trim()));
  let vms = $state(untrack(() => choiceText(old?.choice)));
  let made = $state.raw<StandbyToken | null>(null);

  async function make(): Promise<void> {
    made = await ask(api().PUT("/v1/sites/standbys/{site}", { params: { path: { site: site.trim() } }, body: choiceOf(vms) }));
  }
</script>

<Dialog help="standby-site#set-it-up" title="Step 1 of 2: a token for the standby site" isDone={made !== null} {close}>
  <div class="stack">
    {#if made}
      <Secret title="The token is shown only once" text={made.token}>
        <p>
          Step 2 is in the console of {site.trim()}. Open <b>Backups</b> and <b>Standby site</b>, and choose
          <b>{old ? "Change" : "Keep copies of another pool"}</b>. Enter the token, the name <code>{made.pool}</code> and the addresses
          <code>{made.addresses.join(" ")}</code>.
        </p>
      </Secret>
    {:else}
      <p>The standby site must be a pool of its own. With the token, it can read all data of these VMs, and change none.</p>
      <Form button="Make the token" send={make}>
        <label>
          Name of the standby site <input required maxlength="63" bind:value={site} />
          {#if old}<small>Its present token ends, and nothing is copied until it has the new one</small>{/if}
        </label>
        <label>VMs <input bind:value={vms} /><small>Their names, or label=NAME. Empty: all VMs, also future ones</small></label>
      </Form>
    {/if}
  </div>
</Dialog>
