<!-- How the person who is signed in signs in: with or without a second factor. -->
<script lang="ts">
  import { encode } from "uqr";
  import { api, ask } from "../api/client";
  import type { UserView } from "../api/types";
  import Form from "../parts/Form.svelte";
  import Secret from "../parts/Secret.svelte";
  import { session } from "../session.svelte";

  let person = $state.raw<UserView | null>(null);
  let password = $state("");
  let code = $state("");
  let offer = $state.raw<{ secret: string; address: string } | null>(null);
  let recovery = $state.raw<string[]>([]);

  const has = $derived(person?.has_second_factor ?? false);
  const body = () => ({ password, code: code || null });
  const load = async () => (person = await ask(api().GET("/v1/session")));
  $effect(() => void load().catch(() => undefined));

  async function begin() {
    offer = await ask(api().POST("/v1/second-factor", { body: body() }));
    code = "";
  }
  async function finish() {
    recovery = (await ask(api().PUT("/v1/second-factor", { body: { password, code } }))).codes;
    offer = null;
    password = code = "";
    await load();
  }
  async function renew() {
    recovery = (await ask(api().POST("/v1/second-factor/recovery-codes", { body: body() }))).codes;
    password = code = "";
  }
  async function end() {
    await ask(api().POST("/v1/second-factor/off", { body: body() }));
    password = code = "";
    await load();
  }
  /** The dark squares of the QR code, as the path of a drawing. */
  const squares = (text: string) => {
    const { data, size } = encode(text, { border: 2 });
    return { size, path: data.flatMap((row, y) => row.flatMap((isDark, x) => (isDark ? [`M${x} ${y}h1v1h-1z`] : []))).join("") };
  };
</script>

{#snippet proof()}
  <label>Password <input type="password" autocomplete="current-password" required bind:value={password} /></label>
  {#if has}<label>Code from your phone, or a recovery code <input autocomplete="one-time-code" required bind:value={code} /></label>{/if}
{/snippet}

<h1>{session.user}</h1>
<div class="stack">
  <h2>Second factor</h2>
  {#if session.needsSecondFactor}<p class="panel">Your role requires a second factor. Until you have one, you can’t see the pool.</p>{/if}
  <p class="quiet">With a second factor, a stolen password is not enough: signing in also needs a code that an app on your phone shows. Any app for one-time passwords (TOTP) works.</p>
  {#if recovery.length}
    <Secret title="Recovery codes" text={recovery.join(" ")}>
      <p class="quiet">Each of them replaces a code from the phone, once. Keep them where you find them without the phone. They are shown only now.</p>
      {#if session.needsSecondFactor}<button class="button first" onclick={() => session.hasSetUp()}>I have kept them. Show the pool</button>{/if}
    </Secret>
  {/if}
  {#if offer}
    {const code_ = $derived(squares(offer.address))}
    <section class="panel offer">
      <svg viewBox="0 0 {code_.size} {code_.size}" role="img" aria-label="QR code for the app on your phone"><path d={code_.path} /></svg>
      <p>Let the app read this picture, or enter this secret there:<br /><code>{offer.secret}</code></p>
    </section>
    <Form proves button="Turn it on" send={finish}><label>The code that the app shows now <input inputmode="numeric" autocomplete="one-time-code" required bind:value={code} /></label></Form>
  {:else}
    <Form proves button={has ? "Change to another phone" : "Set it up"} send={begin}>{@render proof()}</Form>
    {#if has}
      <Form proves button="New recovery codes" send={renew}>{@render proof()}</Form>
      <Form proves button="Sign in without a second factor" send={end}>{@render proof()}</Form>
    {/if}
  {/if}
</div>

<style>
  h1 {
    margin-bottom: 16px;
  }
  .offer {
    display: flex;
    flex-wrap: wrap;
    gap: 18px;
    align-items: center;
  }
  svg {
    width: 200px;
    background: #fff;
    fill: #000;
  }
</style>
