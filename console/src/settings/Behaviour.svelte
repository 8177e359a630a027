<!-- How the pool weighs protection against speed. -->
<script lang="ts">
  import { untrack } from "svelte";
  import { Attempt } from "../api/attempt.svelte";
  import { api, ask } from "../api/client";
  import type { Settings } from "../api/types";
  import Form from "../parts/Form.svelte";
  import Problem from "../parts/Problem.svelte";
  import { lacks } from "../rights";

  const DAY_S = 86_400;
  const HOUR_S = 3_600;
  const MIB = 1024 ** 2;
  let values = $state.raw<Settings | null>(null);
  const attempt = new Attempt();
  let isSaved = $state(false);
  /** What the fields show, in the units that they name. */
  let shown = $state({ scrub: 0, kept: 0, rate: 0, sync: 0, blackout: 0, storage: 0, lease: 0, detection: 0, reserve: true });

  function take(settings: Settings) {
    values = settings;
    shown = {
      scrub: (settings.scrub_interval_s ?? 0) / DAY_S,
      kept: (settings.deleted_kept_s ?? 0) / HOUR_S,
      rate: (settings.copy_rate_limit_bytes ?? 0) / MIB,
      sync: settings.sync_at_once ?? 1,
      blackout: settings.blackout_ms ?? 0,
      storage: (settings.storage_timeout_ms ?? 0) / 1000,
      lease: (settings.lease_ms ?? 2000) / 1000,
      detection: (settings.detection_ms ?? 400) / 1000,
      reserve: settings.memory_reserve ?? true,
    };
  }
  $effect(() => {
    // Once: another host that answers must not replace what was entered.
    untrack(() => void attempt.make(async () => take(await ask(api().GET("/v1/settings")))));
  });
  async function save() {
    isSaved = false;
    const body = {
      scrub_interval_s: Math.round(shown.scrub * DAY_S),
      deleted_kept_s: Math.round(shown.kept * HOUR_S),
      copy_rate_limit_bytes: Math.round(shown.rate * MIB),
      sync_at_once: shown.sync,
      blackout_ms: shown.blackout,
      storage_timeout_ms: Math.round(shown.storage * 1000),
      lease_ms: Math.round(shown.lease * 1000),
      detection_ms: Math.round(shown.detection * 1000),
      memory_reserve: shown.reserve,
    };
    take(await ask(api().PUT("/v1/settings", { body })));
    isSaved = true;
  }
</script>

{#if attempt.problem}<Problem problem={attempt.problem} />{/if}
{#if values}
  <Form button="Save" send={save} off={lacks("administrator")}>
    <label>Copies move at most, in MiB/s <input type="number" min="0" step="any" required bind:value={shown.rate} /><small>0: no limit. More restores protection sooner. Less slows guests less</small></label>
    <label>Days between comparisons of replicas <input type="number" min="0" step="any" required bind:value={shown.scrub} /><small>0: never</small></label>
    <label>Disks of deleted VMs are kept for hours <input type="number" min="0" step="any" required bind:value={shown.kept} /><small>0: they are removed at once</small></label>
    <label>Longest pause of a Level 3 guest, in ms <input type="number" min="20" max="1000" required bind:value={shown.blackout} /><small>Approximate. Less slows a busy guest more</small></label>
    <label>VMs of one host that send their memory at once <input type="number" min="1" required bind:value={shown.sync} /></label>
    <label>A disk may take this long to answer, in s <input type="number" min="0.5" max="60" step="any" required bind:value={shown.storage} /><small>Then VMs continue without it</small></label>
    <label>A silent host counts as dead after, in s <input type="number" min="0.4" max="10" step="any" required bind:value={shown.detection} /><small>With 0.4, Level 3 waits only 0.1 s on steady links. A longer time bears longer network outages, and each takeover waits for all of it</small></label>
    <label>Lease, in s <input type="number" min="2" max="30" step="any" required bind:value={shown.lease} /><small>At least 1.5 s more. VMs at Levels 1 and 2 restart no earlier. It can be shortened only while no protected VM runs</small></label>
    <label>Keep memory free for protected VMs of other hosts <select bind:value={shown.reserve}><option value={true}>yes</option><option value={false}>no</option></select><small>An unprotected VM that needs this memory does not start</small></label>
  </Form>
  <p role="status" class="quiet">{isSaved ? "Saved. It is valid from now on." : ""}</p>
{/if}
