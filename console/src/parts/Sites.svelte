<!-- This pool's standby sites, the copies that it keeps for other pools, and the way to each step between them. -->
<script lang="ts">
  import { api, ask } from "../api/client";
  import type { Sites } from "../api/types";
  import { connection } from "../live/connection.svelte";
  import { hindrance } from "../rights";
  import { to } from "../router.svelte";
  import { ageOf, copyRows, isCopy, type CopyRow, type SiteStep } from "../words/copies";
  import Button from "./Button.svelte";
  import Help from "./Help.svelte";
  import List from "./List.svelte";
  import Mark from "./Mark.svelte";
  import SiteFailback from "./SiteFailback.svelte";
  import SiteHandOver from "./SiteHandOver.svelte";
  import SiteLinks from "./SiteLinks.svelte";
  import SiteSource from "./SiteSource.svelte";
  import SiteStart from "./SiteStart.svelte";
  import SiteToken from "./SiteToken.svelte";
  import SiteYield from "./SiteYield.svelte";

  /** Rounds make no events, so the list is loaded again at this interval. */
  const LOOK_EVERY_MS = 3000;
  const store = connection.store;
  const off = $derived(hindrance("administrator"));
  let version = $state(0);
  /** `null` while the pool gives no answer: old rows would still say "current". */
  let sites = $state.raw<Sites | null>(null);
  /** A dialog keeps the facts with which it was opened. */
  let open = $state.raw<{ step: SiteStep; sites: Sites; name: string } | null>(null);

  $effect(() => {
    const timer = setInterval(() => (version += 1), LOOK_EVERY_MS);
    return () => clearInterval(timer);
  });

  async function load(): Promise<CopyRow[]> {
    try {
      sites = await ask(api().GET("/v1/sites"));
      return copyRows(sites);
    } catch (error) {
      sites = null;
      throw error;
    }
  }
  function begin(step: SiteStep, name = ""): void {
    open = sites && { step, sites, name };
  }
  function close(): void {
    open = null;
    version += 1;
  }
</script>

<p>
  A standby site is a second pool in another building. It keeps copies of your VMs that are some minutes old. <Help help="standby-site" />
</p>
{#if sites}
  <div>
    {#if sites.vms.some((one) => isCopy(one.state))}
      <Button {off} onclick={() => begin("start")}>Start copies here</Button>
      <Button href={to("backups", "drills")}>Test the copies</Button>
    {/if}
    {#if sites.standbys.some((site) => site.copies.some((one) => isCopy(one.state)))}
      <Button {off} onclick={() => begin("hand-over")}>Hand VMs over</Button>
    {/if}
    {#if sites.vms.some((one) => one.has_own_data)}<Button {off} onclick={() => begin("failback")}>Fail back</Button>{/if}
    <Button {off} onclick={() => begin("token")}>Add a standby site</Button>
    <Button {off} onclick={() => begin("source")}>Keep copies of another pool</Button>
  </div>
{/if}
<List label="Copies" {version} {load} headings={["VM", "Site", "State", "Age", ""]} empty="No VM has a copy on another site.">
  {#snippet row(one: CopyRow)}
    <tr>
      <th scope="row">{one.vm}</th>
      <td>{one.place}</td>
      <td>
        {#if sites}<Mark kind={one.kind} /> {one.state}<small>{one.detail}</small>{:else}Unknown{/if}
      </td>
      <td>{one.taken ? ageOf(one.taken, store.time) : ""}</td>
      <td>
        {#if one.isConflict}<Button {off} onclick={() => begin("yield", one.vm)}>Choose a site</Button>{/if}
      </td>
    </tr>
  {/snippet}
</List>
{#if sites && sites.standbys.length + sites.sources.length > 0}<SiteLinks {sites} {begin} />{/if}

{#if open?.step === "token"}
  <SiteToken known={open.sites.standbys} name={open.name} {close} />
{:else if open?.step === "source"}
  <SiteSource old={open.sites.sources.find((one) => one.name === open?.name)} {close} />
{:else if open?.step === "hand-over"}
  <SiteHandOver sites={open.sites.standbys} {close} />
{:else if open?.step === "start"}
  <SiteStart copies={open.sites.vms.filter((one) => isCopy(one.state))} {close} />
{:else if open?.step === "yield"}
  <SiteYield name={open.name} {close} />
{:else if open?.step === "failback"}
  <SiteFailback runsHere={open.sites.vms.some((one) => one.state === "owner")} {begin} {close} />
{/if}

<style>
  small {
    display: block;
  }
  div {
    display: flex;
    flex-wrap: wrap;
    gap: 8px;
  }
</style>
