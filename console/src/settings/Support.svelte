<!-- What helps a supporter, and who has bought support for the pool. -->
<script lang="ts">
  import { untrack } from "svelte";
  import { act } from "../api/act.svelte";
  import { Attempt } from "../api/attempt.svelte";
  import { api, ask, Refusal } from "../api/client";
  import type { ApiError, Diagnostics, Licence } from "../api/types";
  import { said } from "../live/said";
  import Button from "../parts/Button.svelte";
  import Form from "../parts/Form.svelte";
  import Problem from "../parts/Problem.svelte";
  import { lacks } from "../rights";
  import { save } from "../save";
  import { collect, joined, type Part } from "./support";

  const DAY_S = 86_400;
  let known = $state.raw<Diagnostics | null>(null);
  let licence = $state.raw<Licence | null>(null);
  let days = $state(1);
  let parts = $state.raw<Part[]>([]);
  let files = $state.raw<FileList | null>(null);
  const loading = new Attempt();
  const collecting = new Attempt();

  /** Without a pool master, there is still a file to download. */
  async function load() {
    known = await ask(api().GET("/v1/diagnostics"));
    licence = (await ask(api().GET("/v1/licence"))).licence;
  }
  $effect(() => untrack(() => void loading.make(load)));

  async function download() {
    const { file, members } = await ask(api().GET("/v1/diagnostics"));
    const all = joined(await collect(members, partOf, (now) => (parts = now)));
    if (all) save(file, "application/zstd", all);
  }
  async function partOf(member: string): Promise<Blob | string> {
    try {
      const params = { path: { member }, query: { past_s: days * DAY_S } };
      return await ask(api().GET("/v1/diagnostics/{member}", { params, parseAs: "blob" }));
    } catch (error) {
      // The password has to be given again: that concerns all members.
      if (!(error instanceof Refusal) || error.error.error === "unauthorized") throw error;
      return said(error.message);
    }
  }
  async function enter() {
    const text = (await files?.[0]?.text()) ?? "";
    await ask(api().PUT("/v1/licence", { body: licenceOf(text) }));
    await load();
  }
  function licenceOf(text: string): Licence {
    try {
      return JSON.parse(text) as Licence;
    } catch {
      throw new Refusal({ error: "invalid", message: "this file is no licence", hint: "choose the file that you got when you bought it" } as ApiError);
    }
  }
</script>

{#if loading.problem}<Problem problem={loading.problem} />{/if}
{#if known}
  <section class="panel">
    <h3>A file for your supporter</h3>
    <p>It has no passwords, keys or tokens, and nothing that your guests show or store. It has this from each host:</p>
    <ul>
      {#each known.contents as { name, text } (name)}<li><code>{name}</code> {text}</li>{/each}
    </ul>
    <label>Logs of <select bind:value={days}><option value={1}>the last day</option><option value={7}>the last 7 days</option><option value={30}>the last 30 days</option></select></label>
    <Button first off={lacks("administrator") || (collecting.isBusy ? "It is being collected." : "")} onclick={() => void collecting.make(() => act(download))}>Download the file</Button>
    <div role="status">
      {#each parts as { member, words } (member)}<p>{member}: {words}</p>{/each}
    </div>
    {#if collecting.problem}<Problem problem={collecting.problem} />{/if}
  </section>
  <section class="panel">
    <h3>Licence</h3>
    <p>{licence ? `${licence.holder}, until ${licence.ends}.` : "There is none, and none is needed: everything works without one."}</p>
  </section>
  <Form button="Use this licence" send={enter} off={lacks("administrator")}>
    <label>Licence <input type="file" required bind:files /><small>The file that you got when you bought support</small></label>
  </Form>
{/if}

<style>
  section {
    display: grid;
    gap: 8px;
    justify-items: start;
    overflow-wrap: anywhere;
  }
  ul {
    margin: 0;
    padding-left: 20px;
  }
</style>
