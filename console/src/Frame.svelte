<!-- What stands around each page: where one can go, who is signed in, and whether the page is up to date. -->
<script lang="ts">
  import type { Snippet } from "svelte";
  import { POOLS } from "./address";
  import { connection } from "./live/connection.svelte";
  import Icon from "./parts/Icon.svelte";
  import JobPanel from "./parts/JobPanel.svelte";
  import Keys from "./parts/Keys.svelte";
  import Logo from "./parts/Logo.svelte";
  import Mark from "./parts/Mark.svelte";
  import Newer from "./parts/Newer.svelte";
  import Palette from "./parts/Palette.svelte";
  import { PAGES } from "./places";
  import { router, to } from "./router.svelte";
  import { session } from "./session.svelte";
  import { theme } from "./theme";
  import { causes } from "./words/alerts";
  import { clock, count } from "./words/amounts";
  import { verdict } from "./words/verdict";

  const { children }: { children: Snippet } = $props();

  const store = connection.store;
  const here = $derived(router.parts[0] ?? "");
  const kind = $derived(store.pool ? verdict(store.pool, store.vms, store.hosts).kind : "off");
  const isOld = $derived(!connection.isLive && (store.pool !== null || (connection.isAlone && store.time > 0)));
  const waits = $derived(causes(store.alerts).filter((alert) => alert.severity !== "info").length);
  const underWay = $derived(store.jobs.filter((job) => job.state === "under-way").length);
  const badge = (path: string) => (path === "events" ? waits : path === "jobs" ? underWay : 0);
  const isOtherHost = $derived(connection.address !== location.origin);
  /** This page at another host. The code signs the person in there. */
  const atHost = (address: string) => `${address}/${to(...(session.handOver ? ["continue", session.handOver] : []), ...router.parts)}${router.search}`;
  /** The person can change nothing, whatever the page shows. */
  const looks = $derived(session.roles?.every((one) => one.role === "viewer") ?? false);
  const answering = $derived(connection.nameOf(connection.address));

  $effect(() => {
    const name = router.parts[1] ?? PAGES.find((page) => page.path === here)?.name ?? "Evenkeel";
    document.title = `${name} · ${store.pool?.name ?? "Availability Center"}`;
  });

  // The host that served this page can die. So the libraries for screens and charts are loaded in advance, but after the page itself.
  const hasPool = $derived(store.pool !== null);
  $effect(() => {
    if (!hasPool) return;
    const timer = setTimeout(() => void Promise.allSettled([import("@novnc/novnc"), import("uplot")]), 3_000);
    return () => clearTimeout(timer);
  });

  let opens = $state<"search" | "keys" | null>(null);
  let begun = false;

  function press(event: KeyboardEvent) {
    if ((event.ctrlKey || event.metaKey) && event.key === "k") {
      event.preventDefault();
      opens = "search";
      return;
    }
    const types = event.target instanceof HTMLElement && event.target.closest("input:not([type=checkbox]), select, textarea, dialog, canvas");
    if (types || event.ctrlKey || event.metaKey || event.altKey) return;
    const page = begun ? PAGES.find((page) => page.letter === event.key) : undefined;
    begun = event.key === "g";
    if (page) location.hash = to(...(page.path ? [page.path] : []));
    else if (event.key === "?") opens = "keys";
    else if (event.key === "/") {
      event.preventDefault();
      document.querySelector<HTMLInputElement>("main [type=search]")?.focus();
    }
  }

  /** Other pools are reached through the session in this one. So theirs end with it, and before it. */
  const signOut = () => connection.signOut(session.pool ? [session.pool] : [...session.others, ""]);
</script>

<svelte:window onkeydown={press} />
<a class="skip" href="#main" onclick={(event) => (event.preventDefault(), document.getElementById("main")?.focus())}>Skip to the page</a>
<div class={["frame", { old: isOld }]}>
  <aside>
    <a class="brand" href={to()}>
      <Logo size={26} />
      Evenkeel
    </a>
    <a class="pool" href={POOLS} title="All pools"><Mark kind={isOld ? "off" : kind} /> <span>{store.pool?.name ?? (session.pool || "…")}</span></a>
    <nav aria-label="Pages">
      {#each PAGES as page (page.path)}
        <a href={to(...(page.path ? [page.path] : []))} aria-current={page.path === here ? "page" : undefined}>
          <Icon name={page.icon} /><span class="long">{page.name}</span><span class="short">{page.short}</span>
          {#if badge(page.path)}<b class={{ calm: page.path === "jobs" }} title={page.path === "jobs" ? "under way" : "need you"}>{badge(page.path)}</b>{/if}
        </a>
      {/each}
    </nav>
    <div class="person">
      <a href={to("account")}>{session.user}</a>
      <button class="plain" onclick={signOut}><Icon name="leave" size={16} /> Sign out</button>
    </div>
  </aside>

  <div class="page">
    <header>
      <button class="find" onclick={() => (opens = "search")}><Icon name="search" size={16} /> Find <kbd>Ctrl K</kbd></button>
      <p class={["state", { bad: isOld }]}>
        {#if isOld}
          <Mark kind="bad" size={13} /> As of {clock(store.time)}
        {:else if store.pool}
          <Mark kind="good" size={13} /> Live <time>{clock(store.time)}</time>
        {:else}
          Connecting …
        {/if}
      </p>
      <a href="{connection.address}/manual/index.html" target="_blank">Manual</a>
      <button class="plain" onclick={() => theme.switch()} title="Light or dark"><Icon name="theme" /><span class="unseen">Light or dark</span></button>
    </header>
    <div role="status">
      {#if isOld}
        <div class="banner">
          <Mark kind="bad" size={18} />
          <div>
            <p>
              <b>No connection to the pool since {clock(store.time)}.</b> This page shows the state of that time. VMs do not need this page and continue
              without it. Asking {connection.nameOf(connection.trying)} …
            </p>
            {#if connection.isAlone && connection.others.length}
              <p>
                This page can't reach the other hosts. Perhaps your browser does not trust their certificates. Open it on one of them, and accept its
                certificate. {session.handOver ? "You stay signed in." : ""}
              </p>
              <p class="others">
                {#each connection.others as address (address)}
                  <a class="button named" href={atHost(address)} target="_blank">Open this page on {connection.nameOf(address)}</a>
                {/each}
              </p>
            {/if}
          </div>
        </div>
      {:else if store.pool}
        {#if session.pool}
          <div class="banner calm">
            <Mark kind="off" size={18} />
            <p>
              {answering} passes on what {session.pool} says. {session.onlyLooks ? "You can look here. To change something, use the other console." : ""}
              <a href={connection.there()} target="_blank" rel="noreferrer">Open the console of {session.pool} itself</a>
            </p>
          </div>
        {:else if isOtherHost}
          <div class="banner calm">
            <Mark kind="part" size={18} />
            <p>
              The host that this page came from did not answer. {answering} answers instead. <a href={atHost(connection.address)} target="_blank">Open the page there</a>
            </p>
          </div>
        {/if}
        {#if !store.pool.master && !session.pool}
          <div class="banner">
            <Mark kind="bad" size={18} />
            <p>
              <b>{answering} has no connection to a pool master.</b> Until it has one, nothing can be changed here. {answering} pauses each VM that another host
              may have taken over.
              {#each store.hosts.filter((host) => host.name !== answering) as host (host.id)}<a href={atHost(`https://${host.api_address}`)} target="_blank">Look at the page of {host.name}</a>. {/each}
            </p>
          </div>
        {/if}
        {#if looks}
          <div class="banner calm"><p>Your role is viewer. You can look at everything that you see here, and change nothing. An administrator can give you another role.</p></div>
        {/if}
      {/if}
      <Newer />
    </div>
    <main id="main" tabindex="-1">
      {#if store.pool}
        {@render children()}
      {:else}
        <h1 class="unseen">Loading</h1>
        <div class="outline" aria-hidden="true"><i></i><i></i><i></i></div>
        <p class="quiet waiting" role="status">
          Waiting for {connection.nameOf(connection.trying)} to describe the pool …
          {#if session.pool}If {session.pool} is silent, the <a href={POOLS}>list of all pools</a> says since when.{/if}
        </p>
      {/if}
    </main>
    {#if store.pool}<JobPanel />{/if}
  </div>
</div>
{#if opens === "search"}<Palette close={() => (opens = null)} />{:else if opens === "keys"}<Keys close={() => (opens = null)} />{/if}
<p class="unseen" aria-live="polite">{waits ? `${count(waits, "alert")} ${waits === 1 ? "needs" : "need"} you` : ""}</p>

<style>
  .skip {
    position: absolute;
    left: 8px;
    top: -60px;
    z-index: 9;
    padding: 8px 14px;
    background: var(--active);
    color: var(--on-active);
  }
  .skip:focus {
    top: 8px;
  }
  .frame {
    display: grid;
    grid-template-columns: 204px minmax(0, 1fr);
    min-height: 100vh;
  }
  aside {
    position: sticky;
    top: 0;
    height: 100vh;
    display: flex;
    flex-direction: column;
    gap: 14px;
    padding: 16px 12px;
    border-right: 1px solid var(--border);
  }
  .brand {
    display: flex;
    align-items: center;
    gap: 9px;
    padding: 0 8px;
    font-size: 18px;
    font-weight: 700;
    text-decoration: none;
  }
  .pool {
    display: flex;
    align-items: center;
    gap: 9px;
    min-height: 38px;
    padding: 6px 10px;
    font-weight: 620;
    background: var(--panel);
    border: 1px solid var(--border);
    border-radius: 7px;
    overflow-wrap: anywhere;
    text-decoration: none;
  }
  .pool span {
    display: -webkit-box;
    -webkit-box-orient: vertical;
    -webkit-line-clamp: 2;
    line-clamp: 2;
    overflow: hidden;
  }
  nav {
    display: grid;
    gap: 2px;
  }
  nav a {
    display: flex;
    align-items: center;
    gap: 10px;
    height: 36px;
    padding: 0 10px;
    border-radius: 7px;
    color: var(--text-2);
    text-decoration: none;
  }
  nav a:hover {
    background: var(--hair);
  }
  nav a[aria-current] {
    background: var(--panel);
    color: var(--text);
    font-weight: 620;
    box-shadow: 0 0 0 1px var(--border);
  }
  nav .short {
    display: none;
  }
  nav b {
    margin-left: auto;
    min-width: 20px;
    padding: 0 6px;
    border-radius: 10px;
    background: var(--warn-back);
    color: var(--warn);
    font-size: 12.5px;
    line-height: 20px;
    text-align: center;
  }
  nav b.calm {
    background: var(--glass);
    color: var(--text-2);
  }
  .person {
    margin-top: auto;
    padding: 0 8px;
    display: grid;
    gap: 2px;
    justify-items: start;
    font-weight: 620;
    overflow-wrap: anywhere;
  }
  .plain {
    display: inline-flex;
    align-items: center;
    gap: 6px;
    min-height: 28px;
    padding: 2px 4px;
    font: inherit;
    font-weight: 400;
    color: var(--text-2);
    background: none;
    border: 0;
    cursor: pointer;
  }
  .plain:hover {
    color: var(--text);
  }
  .page {
    padding: 0 28px 64px;
    min-width: 0;
  }
  header {
    display: flex;
    justify-content: flex-end;
    align-items: center;
    gap: 14px;
    height: 52px;
  }
  .find {
    display: flex;
    align-items: center;
    gap: 8px;
    min-height: 34px;
    margin-right: auto;
    padding: 4px 10px;
    font: inherit;
    color: var(--text-2);
    background: none;
    border: 1px solid var(--border);
    border-radius: 7px;
    cursor: pointer;
  }
  kbd {
    font: inherit;
    font-size: 12px;
    color: var(--text-3);
  }
  .state {
    color: var(--text-2);
  }
  .state.bad {
    color: var(--bad);
    font-weight: 650;
  }
  .banner {
    display: flex;
    gap: 12px;
    margin-bottom: 16px;
    padding: 11px 14px;
    border-radius: 7px;
    background: var(--bad-back);
    border: 1px solid var(--bad);
  }
  .others {
    display: flex;
    flex-wrap: wrap;
    gap: 8px;
    margin-top: 8px;
  }
  .banner.calm {
    background: var(--panel);
    border-color: var(--border);
  }
  main:focus {
    outline: none;
  }
  .old main {
    filter: grayscale(1);
  }
  .old .page {
    background: repeating-linear-gradient(135deg, transparent 0 11px, var(--border) 11px 12px);
  }
  .outline {
    display: grid;
    gap: 16px;
  }
  .outline i {
    height: 180px;
    border-radius: 9px;
    background: var(--hair);
  }
  .outline i:first-child {
    height: 38px;
    width: 60%;
  }
  .waiting {
    margin-top: 16px;
    animation: appear 0s 1s both;
  }
  @keyframes appear {
    from {
      visibility: hidden;
    }
  }
  @media (max-width: 760px) {
    .frame {
      display: block;
    }
    aside {
      position: static;
      height: auto;
      border: 0;
      padding: 10px 14px 0;
      flex-direction: row;
      align-items: center;
    }
    .brand {
      display: none;
    }
    .pool {
      flex: 1;
      min-height: 44px;
    }
    .person a {
      display: none;
    }
    .person {
      margin: 0;
    }
    .plain {
      min-height: 44px;
    }
    .page {
      padding: 0 14px 90px;
    }
    nav {
      position: fixed;
      inset: auto 0 0;
      z-index: 5;
      grid-template-columns: repeat(7, auto);
      gap: 0;
      background: var(--panel);
      border-top: 1px solid var(--border);
    }
    nav a,
    nav a[aria-current] {
      position: relative;
      flex-direction: column;
      justify-content: center;
      gap: 3px;
      height: 58px;
      padding: 0;
      font-size: 13px;
      border-radius: 0;
      box-shadow: none;
    }
    nav a[aria-current] {
      box-shadow: inset 0 2px var(--text);
    }
    nav .long {
      display: none;
    }
    nav .short {
      display: inline;
    }
    nav b {
      position: absolute;
      top: 4px;
      left: 56%;
    }
  }
</style>
