<!-- All pools that this console shows, each with its verdict. -->
<script lang="ts">
  import { untrack } from "svelte";
  import { addresses } from "../api/addresses";
  import { Attempt } from "../api/attempt.svelte";
  import { api, ask } from "../api/client";
  import type { ApiError, OtherPool } from "../api/types";
  import { connection } from "../live/connection.svelte";
  import { glance } from "../live/glance";
  import Ask from "../parts/Ask.svelte";
  import Button from "../parts/Button.svelte";
  import Form from "../parts/Form.svelte";
  import Mark from "../parts/Mark.svelte";
  import Problem from "../parts/Problem.svelte";
  import Scroll from "../parts/Scroll.svelte";
  import { inPool, pageOf } from "../address";
  import { hindrance, lacks } from "../rights";
  import { session } from "../session.svelte";
  import { capital, when } from "../words/amounts";
  import { verdict, type Verdict } from "../words/verdict";

  const LOOK_EVERY_MS = 5_000;
  const GLANCE_MS = 4_000;
  const store = connection.store;
  const own = $derived(store.pool && verdict(store.pool, store.vms, store.hosts));
  const off = $derived(lacks("administrator"));

  let others = $state.raw<OtherPool[]>([]);
  let said = $state.raw<Record<string, Verdict | null>>({});
  let removed = $state.raw<OtherPool | null>(null);
  let problem = $state.raw<ApiError | null>(null);
  let name = $state("");
  let hosts = $state("");
  let fingerprint = $state("");

  async function look() {
    const attempt = new Attempt();
    await attempt.make(async () => (others = await ask(api().GET("/v1/pools"))));
    problem = attempt.problem;
    for (const pool of others) {
      if (pool.trouble || !session.others.includes(pool.name)) continue;
      void glance(connection.open(pool.name, AbortSignal.timeout(GLANCE_MS))).then((verdict) => (said = { ...said, [pool.name]: verdict }));
    }
  }
  $effect(() => {
    untrack(() => void look());
    const timer = setInterval(look, LOOK_EVERY_MS);
    return () => clearInterval(timer);
  });

  async function add() {
    await ask(api().PUT("/v1/pools/{pool}", { params: { path: { pool: name } }, body: { addresses: addresses(hosts), fingerprint } }));
    name = hosts = fingerprint = "";
    await look();
  }
  async function remove(pool: string) {
    if (session.others.includes(pool)) await connection.signOut([pool]);
    await ask(api().DELETE("/v1/pools/{pool}", { params: { path: { pool } } }));
    await look();
  }
</script>

{#snippet sentence(one: Verdict)}<Mark kind={one.kind} /> <b>{one.strong}</b> {one.soft}{/snippet}

<h1>Pools</h1>
<div class="stack">
  {#if problem}<Problem {problem} />{/if}
  <Scroll label="Pools">
    <table class="cards">
      <thead><tr><th>Pool</th><th>How it is</th><th><span class="unseen">Actions</span></th></tr></thead>
      <tbody>
        <tr>
          <th scope="row"><a href={pageOf()}>{store.pool?.name}</a></th>
          <td>{#if own}{@render sentence(own)}{/if}</td>
          <td></td>
        </tr>
        {#each others as pool (pool.name)}
          {const one = $derived(said[pool.name])}
          <tr>
            <th scope="row"><a href={inPool(pool.name, pageOf())}>{pool.name}</a></th>
            <td>
              {#if pool.trouble}
                <Mark kind="bad" /> <b>It is silent.</b> Last heard: {pool.heard ? when(pool.heard, store.time) : "not since the pool master was started"}
                <small>{capital(pool.trouble)}</small>
              {:else if !session.others.includes(pool.name)}
                <Mark kind="off" /> It answers. <a href={inPool(pool.name, pageOf())}>Sign in to see how it is</a>
              {:else if one}
                {@render sentence(one)}
              {:else}
                <Mark kind="off" /> {one === null ? "The pool answers, but this page could not read its state." : "Asking it …"}
              {/if}
            </td>
            <td class="number"><Button danger off={hindrance("administrator")} onclick={() => (removed = pool)}>Remove</Button></td>
          </tr>
        {/each}
      </tbody>
    </table>
  </Scroll>
  <h2>Show another pool here</h2>
  <Form button="Add the pool" send={add} {off}>
    <label>Name <input required autocomplete="off" bind:value={name} /><small>What to call it here</small></label>
    <label>Addresses of its hosts <input required autocomplete="off" placeholder="192.0.2.21 192.0.2.22" bind:value={hosts} /></label>
    <label>Fingerprint <input required autocomplete="off" bind:value={fingerprint} /><small><code>ev pool-show</code> prints it on a host of that pool</small></label>
  </Form>
  <p class="quiet">The fingerprint of {store.pool?.name} is <code>{store.pool?.fingerprint}</code>. With it, the console of another pool can show this one.</p>
</div>
{#if removed}
  {const pool = $derived(removed.name)}
  <Ask
    help="console#several-pools"
    title="Remove {pool} from the console?"
    choices={[{ name: `Remove ${pool}`, text: `Nothing changes in ${pool} itself. You are signed out there.`, command: `ev other-pool-remove ${pool}`, danger: true, act: () => remove(pool) }]}
    close={() => (removed = null)}
  />
{/if}

<style>
  h1 {
    margin-bottom: 16px;
  }
  tbody th {
    color: var(--text);
    font-size: 15px;
    font-weight: 650;
  }
  td small {
    display: block;
  }
</style>
