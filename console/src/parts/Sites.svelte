<!-- The copies on this pool's standby sites, and those that it keeps for other pools. -->
<script lang="ts">
  import { api, ask } from "../api/client";
  import { connection } from "../live/connection.svelte";
  import { span } from "../words/amounts";
  import { copyRows, type CopyRow } from "../words/copies";
  import Help from "./Help.svelte";
  import List from "./List.svelte";
  import Mark from "./Mark.svelte";

  /** Rounds make no events, so the list is loaded again at this interval. */
  const LOOK_EVERY_MS = 5000;
  const store = connection.store;
  let version = $state(0);

  $effect(() => {
    const timer = setInterval(() => (version += 1), LOOK_EVERY_MS);
    return () => clearInterval(timer);
  });

  const load = async (): Promise<CopyRow[]> => copyRows(await ask(api().GET("/v1/sites")));
  const age = (taken: string): string => span(Math.max(0, store.time - Date.parse(taken)) / 1000);
</script>

<List label="Copies" {version} {load} headings={["VM", "Site", "State", "Age"]} empty="No VM has a copy on another site.">
  {#snippet row(one: CopyRow)}
    <tr>
      <th scope="row">{one.vm}</th>
      <td>{one.place}</td>
      <td><Mark kind={one.kind} /> {one.state}<small>{one.detail}</small></td>
      <td>{one.taken ? age(one.taken) : ""}</td>
    </tr>
  {/snippet}
</List>
<p class="quiet">Use the command <code>ev</code> to set up a standby site, and for a failover. <Help help="standby-site" /></p>

<style>
  small {
    display: block;
  }
</style>
