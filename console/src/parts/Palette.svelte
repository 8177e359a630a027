<!-- Finds VMs, hosts, pages, actions, addresses, people, sections of the manual and what has happened, by words: Ctrl+K. -->
<script lang="ts">
  import { onMount } from "svelte";
  import { pageOf } from "../address";
  import { api, ask } from "../api/client";
  import { connection } from "../live/connection.svelte";
  import { sections } from "../manual/sections";
  import { lacks } from "../rights";
  import { here } from "../router.svelte";
  import { addresses, best, members, ofManual, ofPast, ofVm, pages, type Find } from "../words/finds";

  const { close }: { close: () => void } = $props();
  const SHOWN = 9;

  const store = connection.store;
  let dialog: HTMLDialogElement;
  let words = $state("");
  let place = $state(0);
  /** What the stream does not tell. */
  let asked = $state.raw<Find[]>([]);

  const things = $derived([...pages(), ...store.vms.flatMap(ofVm), ...(store.pool ? members(store.pool) : []), ...addresses(store.vms, store.hosts), ...asked]);
  let manual = $state.raw<Find[]>([]);
  /** The manual keeps a few places, however many VMs match. */
  const help = $derived(words.trim() ? best(manual, words).slice(0, 3) : []);
  const past = $derived(ofPast(store.events, store.jobs));
  const found = $derived([...best(things, words), ...(words.trim() ? best(past, words) : [])].slice(0, SHOWN - help.length).concat(help));
  const chosen = $derived(Math.min(place, found.length - 1));

  onMount(() => {
    dialog.showModal();
    sections().then((all) => (manual = ofManual(all)), () => undefined);
    const add = (kind: string, address: string, names: Promise<string[]>) =>
      // A list that can't be had now is left out. The others are found.
      names.then((all) => (asked = [...asked, ...all.map((name) => ({ name, kind, address }))])).catch(() => undefined);
    const nameOf = ({ name }: { name: string }) => name;
    if (!lacks("viewer")) {
      void add("File of the library", pageOf("settings", "library"), ask(api().GET("/v1/library")).then((all) => all.map(nameOf)));
      void add("Deleted VM", pageOf("vms"), ask(api().GET("/v1/deleted-vms")).then((all) => all.map(nameOf)));
    }
    if (lacks("administrator")) return;
    void add("User", pageOf("settings", "users"), ask(api().GET("/v1/users")).then((all) => all.map(nameOf)));
    void add("Token", pageOf("settings", "tokens"), ask(api().GET("/v1/tokens")).then((all) => all.map((one) => one.name || one.id)));
    void add("Receiver of notifications", pageOf("settings", "notifications"), ask(api().GET("/v1/receivers")).then((all) => all.map(nameOf)));
  });

  function go(address: string | undefined) {
    if (address === undefined) return;
    dialog.close();
    if (address.startsWith("#")) location.hash = here(address);
    else open(connection.address + address);
  }
  function press(event: KeyboardEvent) {
    const steps: Record<string, number> = { ArrowDown: 1, ArrowUp: -1 };
    const step = steps[event.key];
    if (step) place = (chosen + step + found.length) % Math.max(1, found.length);
    else if (event.key === "Enter") go(found[chosen]?.address);
    else return;
    event.preventDefault();
  }
</script>

<dialog bind:this={dialog} onclose={close} aria-label="Find">
  <input
    role="combobox"
    aria-expanded="true"
    aria-controls="found"
    aria-activedescendant="found-{chosen}"
    aria-label="A VM, a host, a page, or what you want to do"
    placeholder="A VM, a host, a page, or what you want to do"
    autocomplete="off"
    bind:value={words}
    oninput={() => (place = 0)}
    onkeydown={press}
  />
  <ul id="found" role="listbox" aria-label="Found">
    {#each found as one, number (number)}
      <!-- svelte-ignore a11y_click_events_have_key_events: the keys are handled by the field above -->
      <li id="found-{number}" role="option" aria-selected={number === chosen} onclick={() => go(one.address)}><span>{one.name}</span><small>{one.kind}</small></li>
    {/each}
  </ul>
  {#if found.length === 0}<p class="quiet">Nothing matches these words.</p>{/if}
</dialog>

<style>
  dialog {
    width: min(560px, calc(100vw - 28px));
    margin-top: 12vh;
    padding: 12px;
  }
  input {
    width: 100%;
  }
  ul {
    margin-top: 8px;
  }
  li {
    display: flex;
    justify-content: space-between;
    gap: 10px;
    padding: 8px 10px;
    border-radius: 6px;
    cursor: pointer;
    overflow-wrap: anywhere;
  }
  [aria-selected="true"],
  li:hover {
    background: var(--hair);
  }
  small {
    flex: none;
  }
  p {
    padding: 8px 10px;
  }
</style>
