<!-- Fields with a button that sends them. What was entered stays if the pool refuses it. -->
<script lang="ts">
  import type { Snippet } from "svelte";
  import { act } from "../api/act.svelte";
  import { Attempt } from "../api/attempt.svelte";
  import { cutOff } from "../rights";
  import Outcome from "./Outcome.svelte";

  /** `proves`: one of the fields is the password, which must not be asked for once more. `after` follows a success that leaves nothing to read. */
  const { button, send, off = "", proves = false, after, children }: { after?: () => void; button: string; send: () => Promise<unknown>; off?: string; proves?: boolean; children: Snippet } = $props();
  const attempt = new Attempt();
  /** The fields stay as they are, so that nothing is lost that is being entered. */
  const hindered = $derived(off || cutOff());

  async function submit(event: SubmitEvent) {
    event.preventDefault();
    await attempt.make(() => (proves ? send() : act(send)));
    if (attempt.done?.notes.length === 0 && attempt.jobs.length === 0) after?.();
  }
</script>

<form class="panel" onsubmit={submit}>
  <div>{@render children()}</div>
  <Outcome {attempt} />
  {#if hindered}<small>{hindered}</small>{/if}
  <button class="button first" disabled={attempt.isBusy || hindered !== ""}>{attempt.isBusy ? "Asking the pool …" : button}</button>
</form>

<style>
  form {
    display: grid;
    gap: 14px;
    justify-items: start;
    overflow-wrap: anywhere;
  }
  div {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(210px, 1fr));
    gap: 14px;
    width: 100%;
  }
  div :global(label) {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 4px;
    align-content: start;
    font-weight: 550;
  }
  div :global(label small) {
    font-weight: 400;
  }
  div :global(input),
  div :global(select),
  div :global(textarea) {
    width: 100%;
    font-weight: 400;
  }
</style>
