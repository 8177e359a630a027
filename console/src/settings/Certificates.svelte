<!-- Which certificates browsers get from the pool's hosts. -->
<script lang="ts">
  import { untrack } from "svelte";
  import { Attempt } from "../api/attempt.svelte";
  import { api, ask } from "../api/client";
  import type { Certificates } from "../api/types";
  import { connection } from "../live/connection.svelte";
  import Ask from "../parts/Ask.svelte";
  import Button from "../parts/Button.svelte";
  import Form from "../parts/Form.svelte";
  import Problem from "../parts/Problem.svelte";
  import { hindrance, lacks } from "../rights";
  import { when } from "../words/amounts";

  const store = connection.store;
  let known = $state.raw<Certificates | null>(null);
  let chain = $state.raw<FileList | null>(null);
  let key = $state.raw<FileList | null>(null);
  let asks = $state<"remove" | "renew" | null>(null);
  const attempt = new Attempt();
  const off = $derived(hindrance("administrator"));

  const load = async () => (known = await ask(api().GET("/v1/certificate")));
  $effect(() => untrack(() => void attempt.make(load)));

  const textOf = async (files: FileList | null) => (await files?.[0]?.text()) ?? "";
  async function set() {
    const done = await ask(api().PUT("/v1/certificate", { body: { chain: await textOf(chain), key: await textOf(key) } }));
    await load();
    return done;
  }
  const CHOICES = {
    remove: {
      name: "Remove it",
      text: "Browsers then get a certificate of the pool’s web authority. They warn people who have not imported that authority.",
      command: "ev certificate-remove",
      danger: true,
      act: () => ask(api().DELETE("/v1/certificate")),
    },
    renew: {
      name: "Make a new web authority",
      text: "Use this if somebody has copied its key. Everybody must import the new certificate into their browser, and delete the old one there.",
      command: "ev certificate-authority --renew",
      danger: true,
      act: () => ask(api().POST("/v1/certificate/authority")),
    },
  };
</script>

{#if attempt.problem}<Problem problem={attempt.problem} />{/if}
{#if known}
  <section class="panel">
    <h3>Your own certificate</h3>
    {#if known.own}
      <p>For {known.own.names.join(", ")}. It ends {when(known.own.ends, store.time)}.</p>
      <Button danger {off} onclick={() => (asks = "remove")}>Remove</Button>
    {:else}
      <p>There is none. Browsers get certificates of the pool’s web authority.</p>
    {/if}
  </section>
  <section class="panel">
    <h3>The pool’s web authority</h3>
    {#if known.authority}
      <p>Only for {known.authority.names.join(", ")}. It ends {when(known.authority.ends, store.time)}.</p>
      <p>SHA-256: <code>{known.authority.fingerprint}</code></p>
      <a class="button" href="{connection.address}/v1/certificate/authority.pem">Import it into this browser</a>
    {:else}
      <p>There is none yet, because an older version has made this pool.</p>
    {/if}
    <Button danger {off} onclick={() => (asks = "renew")}>Make a new one</Button>
  </section>
{/if}
<Form button="Use this certificate" send={set} off={lacks("administrator")}>
  <label>Certificate <input type="file" required bind:files={chain} /><small>PEM, followed by those of the authorities that have issued it</small></label>
  <label>Its private key <input type="file" required bind:files={key} /><small>PEM, not encrypted</small></label>
</Form>
{#if asks}<Ask help="access#browsers-and-certificates" title="{CHOICES[asks].name}?" choices={[CHOICES[asks]]} close={() => (asks = null)} after={() => void attempt.make(load)} />{/if}

<style>
  section {
    display: grid;
    gap: 8px;
    justify-items: start;
    overflow-wrap: anywhere;
  }
</style>
