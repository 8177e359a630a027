<!-- How strictly people sign in, by which names browsers reach the pool, and new keys if the old ones were copied. -->
<script lang="ts">
  import { untrack } from "svelte";
  import { Attempt } from "../api/attempt.svelte";
  import { api, ask } from "../api/client";
  import type { Settings } from "../api/types";
  import Ask from "../parts/Ask.svelte";
  import Button from "../parts/Button.svelte";
  import Form from "../parts/Form.svelte";
  import Problem from "../parts/Problem.svelte";
  import { hindrance, lacks } from "../rights";

  let factor = $state<NonNullable<Settings["second_factor_from"]> | null>(null);
  let names = $state("");
  let trusted = $state("");
  let isSaved = $state(false);
  let asks = $state(false);
  const attempt = new Attempt();

  function take(settings: Settings) {
    factor = settings.second_factor_from ?? "nobody";
    names = (settings.api_names ?? []).join(", ");
    trusted = (settings.trusted_consoles ?? []).join(", ");
  }
  $effect(() => {
    // Once: another host that answers must not replace what was entered.
    untrack(() => void attempt.make(async () => take(await ask(api().GET("/v1/settings")))));
  });
  const words = (text: string) => text.split(/[\s,]+/).filter(Boolean);
  async function save() {
    isSaved = false;
    const body = { second_factor_from: factor, api_names: words(names), trusted_consoles: words(trusted) };
    take(await ask(api().PUT("/v1/settings", { body })));
    isSaved = true;
  }
  const RENEW = {
    name: "Replace the keys",
    text: "Use this if somebody may have copied the keys that all hosts share. VMs continue to run. All tokens end, and everybody is signed out, you too.",
    command: "ev pool-renew-keys",
    danger: true,
    act: () => ask(api().POST("/v1/pool/renew-keys")),
  };
</script>

{#if attempt.problem}<Problem problem={attempt.problem} />{/if}
{#if factor}
  <Form button="Save" send={save} off={lacks("administrator")}>
    <label>
      A second factor is required from
      <select bind:value={factor}>
        <option value="nobody">nobody</option>
        <option value="administrator">administrators</option>
        <option value="operator">operators and administrators</option>
        <option value="viewer">everybody</option>
      </select>
      <small>People without one must set it up before they can do anything else</small>
    </label>
    <label>Other names of the pool <input placeholder="pool.example.org" bind:value={names} /><small>By which browsers reach its hosts, such as the names in a certificate of your own</small></label>
    <label>Other pools whose console can change this pool <input placeholder="office" bind:value={trusted} /><small>Whoever controls one of their hosts can then do the same</small></label>
  </Form>
  <p role="status" class="quiet">{isSaved ? "Saved. It is valid from now on." : ""}</p>
{/if}
<section class="panel">
  <h3>Keys of the pool</h3>
  <p>All hosts share them. When a host is removed, the pool replaces them automatically.</p>
  <Button danger off={hindrance("administrator")} onclick={() => (asks = true)}>Replace the keys</Button>
</section>
{#if asks}<Ask help="access" title="Replace the keys of the pool?" choices={[RENEW]} close={() => (asks = false)} />{/if}

<style>
  section {
    display: grid;
    gap: 8px;
    justify-items: start;
  }
</style>
