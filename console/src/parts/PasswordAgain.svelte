<!-- Asks for the password once more: after some time, a session can only look. -->
<script lang="ts">
  import { again } from "../api/act.svelte";
  import { Attempt } from "../api/attempt.svelte";
  import { api, ask } from "../api/client";
  import { session } from "../session.svelte";
  import Dialog from "./Dialog.svelte";
  import Problem from "./Problem.svelte";

  let password = $state("");
  const attempt = new Attempt();

  async function give(event: SubmitEvent) {
    event.preventDefault();
    const isRight = await attempt.make(() => ask(api().POST("/v1/session", { body: { password } })));
    if (isRight) again.answer?.(true);
  }
</script>

<Dialog help="access#people" title="Your password, please" close={() => again.answer?.(false)}>
  <form onsubmit={give}>
    <p>You gave it some time ago, and this change needs it again.</p>
    <input type="text" autocomplete="username" value={session.user} hidden />
    <label>Password of {session.user} <input type="password" autocomplete="current-password" required bind:value={password} /></label>
    {#if attempt.problem}<Problem problem={attempt.problem} />{/if}
    <button class="button first" disabled={attempt.isBusy}>Continue</button>
  </form>
</Dialog>

<style>
  form,
  label {
    display: grid;
    gap: 10px;
    justify-items: start;
  }
</style>
