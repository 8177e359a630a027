<!-- The links to other sites: their state, their settings, and their end. -->
<script lang="ts">
  import { api, ask } from "../api/client";
  import type { Sites } from "../api/types";
  import { headingsOfCards } from "../cards";
  import { connection } from "../live/connection.svelte";
  import { hindrance } from "../rights";
  import { linkRows, type LinkRow, type SiteStep } from "../words/copies";
  import Ask from "./Ask.svelte";
  import Button from "./Button.svelte";
  import Mark from "./Mark.svelte";
  import Scroll from "./Scroll.svelte";

  const { sites, begin }: { sites: Sites; begin: (step: SiteStep, name: string) => void } = $props();
  const off = $derived(hindrance("administrator"));
  let ending = $state.raw<LinkRow | null>(null);

  function end({ site, isSource }: LinkRow): Promise<unknown> {
    return ask(api().DELETE(isSource ? "/v1/sites/sources/{site}" : "/v1/sites/standbys/{site}", { params: { path: { site } } }));
  }
</script>

<Scroll label="Links">
  <table class="cards acts" style={headingsOfCards(["Link", "State", "Settings", ""])}>
    <thead><tr><th>Link</th><th>State</th><th>Settings</th><th><span class="unseen">Actions</span></th></tr></thead>
    <tbody>
      {#each linkRows(sites, connection.store.time) as link (link.title)}
        <tr>
          <th scope="row">{link.title}</th>
          <td><Mark kind={link.kind} /> {link.state}</td>
          <td>{link.settings}</td>
          <td>
            <Button {off} onclick={() => begin(link.isSource ? "source" : "token", link.site)}>
              {link.isSource ? "Change" : "New token"}
            </Button>
            <Button danger {off} onclick={() => (ending = link)}>End</Button>
          </td>
        </tr>
      {/each}
    </tbody>
  </table>
</Scroll>
{#if ending}
  {const link = $derived(ending)}
  {const text = $derived("The copies stay, but get no more changes. End the link on the other site too.")}
  {const command = $derived(`ev standby-${link.isSource ? "remove" : "revoke"} ${link.site}`)}
  <Ask
    help="standby-site#rights"
    title="{link.title}: end the link?"
    choices={[{ name: "End the link", text, command, danger: true, act: () => end(link) }]}
    close={() => (ending = null)}
  />
{/if}
