<!-- What is wrong now, what to do about it, and the way there. -->
<script lang="ts">
  import type { Alert } from "../api/types";
  import { connection } from "../live/connection.svelte";
  import { here, router, to } from "../router.svelte";
  import { afterTitle, causes } from "../words/alerts";
  import { when } from "../words/amounts";
  import { cure } from "../words/cure";
  import { missingBackups } from "../words/recovery";
  import { OF_SEVERITY } from "../words/verdict";
  import Mark from "./Mark.svelte";
  import ObjectName from "./ObjectName.svelte";

  const { vm = null }: { vm?: string | null } = $props();
  const store = connection.store;
  /** The same thing can be wrong with many VMs. It is said once. */
  const groups = $derived.by(() => {
    const all = new Map<string, Alert[]>();
    for (const alert of causes(store.alerts, vm)) {
      const key = alert.severity + alert.message;
      const group = all.get(key);
      if (group) group.push(alert);
      else all.set(key, [alert]);
    }
    return [...all.values()].flatMap((alerts) => (alerts[0] ? [{ first: alerts[0], alerts, way: wayOf(alerts) }] : []));
  });
  /** A missing backup raises no alert, because some VMs need none. */
  const missing = $derived(vm === null ? missingBackups(store.vms) : "");
  function curedAt(alert: Alert) {
    const way = cure(alert);
    return way && { ...way, address: here(way.address) };
  }
  /** The one place where all of these alerts can be cured, unless this page is it. */
  function wayOf(alerts: Alert[]) {
    const [way, ...others] = alerts.map(curedAt);
    return way && way.address !== to(...router.parts) && others.every((other) => other?.address === way.address) ? way : null;
  }
</script>

<ul>
  {#each groups as { first, alerts, way } (first.id || first.message)}
    <li>
      <Mark kind={OF_SEVERITY[first.severity]} />
      <div>
        <b>{(alerts.length === 1 && first.title) || first.message}</b>
        {#if alerts.length === 1 && afterTitle(first)}<p>{afterTitle(first)}</p>{/if}
        <p>To do: {first.action} (<a href="{connection.address}/manual/reference/alerts.html#{first.kind ?? ""}" target="_blank">Help</a>)</p>
        <small>
          {#if vm === null}about {#each alerts as alert, place (place)}{place ? ", " : ""}<ObjectName name={alert.object} address={way ? null : curedAt(alert)?.address} />{/each},{/if}
          since {when(first.since, store.time)}
        </small>
        {#if way}<p class="way"><a class="button named" href={way.address}>{way.name}</a></p>{/if}
      </div>
    </li>
  {/each}
  {#if missing}
    <li>
      <Mark kind="part" />
      <div>
        <b>{missing}</b>
        <p>Only a backup or a standby site outlasts the loss of all hosts.</p>
        <p class="way"><a class="button named" href={to("backups")}>Look at the backups</a></p>
      </div>
    </li>
  {:else if groups.length === 0}
    <li><Mark kind="good" /> <p>Nothing. Evenkeel needs no help.</p></li>
  {/if}
</ul>

<style>
  ul {
    display: grid;
    gap: 14px;
  }
  li {
    display: grid;
    grid-template-columns: 18px minmax(0, 1fr);
    gap: 10px;
    overflow-wrap: anywhere;
  }
  li > :global(svg) {
    margin-top: 2px;
  }
  p {
    color: var(--text-2);
  }
  .way {
    margin-top: 8px;
  }
</style>
