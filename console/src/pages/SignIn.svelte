<!-- Signs a person in, or lets an invited one set a password. -->
<script lang="ts">
  import { Attempt } from "../api/attempt.svelte";
  import { api, ask } from "../api/client";
  import type { SignedIn } from "../api/types";
  import Logo from "../parts/Logo.svelte";
  import Problem from "../parts/Problem.svelte";
  import { POOLS } from "../address";
  import { go } from "../router.svelte";
  import { session } from "../session.svelte";

  const { invitation }: { invitation: string | null } = $props();

  let user = $state("");
  let password = $state("");
  let repeated = $state("");
  let code = $state("");
  let needsCode = $state(false);
  let host = $state("");
  const attempt = new Attempt();

  const differs = $derived(invitation !== null && repeated !== "" && repeated !== password);

  $effect(() => {
    api()
      .GET("/v1/version")
      .then((answer) => (host = answer.data?.host ?? ""))
      .catch(() => undefined);
  });

  async function signIn(event: SubmitEvent) {
    event.preventDefault();
    if (differs) return;
    await attempt.make(async () => {
      const signedIn: SignedIn =
        invitation === null
          ? await ask(api().POST("/v1/sign-in", { body: { user, password, browser: session.browserOf(user), code: code || null } }))
          : await ask(api().POST("/v1/invitations", { body: { secret: invitation, password, code: code || null } }));
      session.begin(signedIn);
      if (invitation !== null) go();
    });
    // The field for the code says enough when it appears.
    if (attempt.problem?.error !== "code-needed" || needsCode) return;
    needsCode = true;
    attempt.problem = null;
  }
</script>

<main>
  <form class="panel" onsubmit={signIn}>
    <Logo size={44} />
    <h1>{invitation !== null ? "Choose a password" : session.pool ? `Sign in to ${session.pool}` : "Availability Center"}</h1>
    {#if session.reason}<p class="quiet" role="status">{session.reason}</p>{/if}
    {#if invitation === null}
      <label>Name <input name="user" autocomplete="username" required bind:value={user} /></label>
    {:else}
      <p class="quiet">It needs at least 12 characters. A few words that do not belong together are easy to remember and hard to guess.</p>
    {/if}
    <label>
      Password
      <input name="password" type="password" autocomplete={invitation === null ? "current-password" : "new-password"} required bind:value={password} />
    </label>
    {#if invitation !== null}
      <label>The same again <input name="repeated" type="password" autocomplete="new-password" required bind:value={repeated} aria-invalid={differs} /></label>
      {#if differs}<p class="wrong" role="alert">The two passwords differ.</p>{/if}
    {/if}
    {#if needsCode}
      <label>
        Code from your phone, or a recovery code
        <!-- svelte-ignore a11y_autofocus: it is the only thing that is missing -->
        <input name="code" autocomplete="one-time-code" required autofocus bind:value={code} />
      </label>
    {/if}
    {#if attempt.problem}<Problem problem={attempt.problem} />{/if}
    <button class="button first" disabled={attempt.isBusy}>{attempt.isBusy ? "Signing in …" : "Sign in"}</button>
    <p>
      <small>
        {#if host}The host {host} answers.{/if}
        {#if session.pool}
          The hosts of this pool pass your password on, and see it. If you do not trust them, use the console of {session.pool} itself. <a href={POOLS}>Back to the pools</a>
        {:else}
          If your browser does not trust the pool, import <a href="/v1/certificate/authority.pem">its certificate</a>. <code>ev certificate-show</code> prints the fingerprint.
        {/if}
      </small>
    </p>
    <p><a href="/manual/index.html">Manual</a></p>
  </form>
</main>

<style>
  main {
    display: grid;
    place-items: center;
    min-height: 100vh;
    padding: 14px;
  }
  form {
    display: grid;
    gap: 14px;
    width: 100%;
    max-width: 380px;
    padding: 30px;
  }
  label {
    display: grid;
    gap: 4px;
    font-weight: 550;
  }
  input {
    font-weight: 400;
  }
  .wrong {
    color: var(--bad);
  }
  .button {
    min-height: 40px;
  }
</style>
