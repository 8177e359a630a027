<!-- Who is notified of alerts, and how. -->
<script lang="ts">
  import { act } from "../api/act.svelte";
  import { Attempt } from "../api/attempt.svelte";
  import { api, ask } from "../api/client";
  import { named as path } from "../api/names";
  import type { ReceiverView } from "../api/types";
  import Ask from "../parts/Ask.svelte";
  import Button from "../parts/Button.svelte";
  import Dialog from "../parts/Dialog.svelte";
  import List from "../parts/List.svelte";
  import Mark from "../parts/Mark.svelte";
  import Problem from "../parts/Problem.svelte";
  import { hindrance } from "../rights";
  import { quoted } from "../words/quoted";
  import ReceiverForm from "./ReceiverForm.svelte";
  import { CHATS, fromFields, NEW, toFields, type ReceiverFields } from "./receivers";

  let version = $state(0);
  let name = $state("");
  let fields = $state({ ...NEW });
  let changed = $state<{ name: string; fields: ReceiverFields } | null>(null);
  let tested = $state.raw<{ name: string; arrived: boolean; answer: string }[]>([]);
  const attempt = new Attempt();
  let removed = $state<string | null>(null);
  const off = $derived(hindrance("administrator"));

  async function save(name: string, fields: ReceiverFields) {
    const done = await ask(api().PUT("/v1/receivers/{name}", { ...path(name), body: fromFields(fields) }));
    version += 1;
    await test(name);
    return done;
  }
  async function change() {
    const done = changed && (await save(changed.name, changed.fields));
    // The form stays while there is something to read.
    if (!done?.notes.length) changed = null;
    return done;
  }
  const test = (name: string) => attempt.make(async () => (tested = await act(() => ask(api().POST("/v1/receivers/{name}/test", path(name))))));
  const testAll = () => attempt.make(async () => (tested = await act(() => ask(api().POST("/v1/receivers-test")))));
  async function remove(name: string) {
    await ask(api().DELETE("/v1/receivers/{name}", path(name)));
    version += 1;
  }
  function address(one: ReceiverView): string {
    if (one.way === "mail") return `${one.to}, by ${one.server}`;
    if (one.way === "chat") return [CHATS[one.format].name, one.chat, one.server].filter(Boolean).join(", ");
    return one.way === "snmp" ? `${one.host}:${one.port}` : one.url;
  }
</script>

<p class="quiet">Each message says what happened and what to do. When the cause is gone, another one says so.</p>
<List label="Receivers of notifications" {version} load={() => ask(api().GET("/v1/receivers"))} headings={["Name", "To", "Lowest severity", "State", ""]} empty="Nobody is notified. Only this console shows alerts.">
  {#snippet row(one: ReceiverView)}
    <tr>
      <th scope="row">{one.name}</th>
      <td>{address(one)}</td>
      <td>{one.way === "watch-url" ? "called every minute" : one.least}</td>
      <td>{#if one.trouble}<Mark kind="bad" /> {one.trouble}{:else if one.waiting}{one.waiting} events wait{:else}<Mark kind="good" /> all has arrived{/if}</td>
      <td>
        <Button {off} onclick={() => void test(one.name)}>Send a test</Button>
        <Button {off} onclick={() => (changed = { name: one.name, fields: toFields(one) })}>Change</Button>
        <Button danger {off} onclick={() => (removed = one.name)}>Remove</Button>
      </td>
    </tr>
  {/snippet}
</List>
{#if attempt.problem}<Problem problem={attempt.problem} />{/if}
<div role="status">
  {#each tested as one (one.name)}<p class="panel"><Mark kind={one.arrived ? "good" : "bad"} /> <b>Test for {one.name}:</b> {one.answer}</p>{/each}
</div>
<p><Button {off} onclick={() => void testAll()}>Send a test to each of them</Button></p>
<ReceiverForm bind:name bind:fields save={() => save(name, fields)} />
{#if changed}
  <Dialog help="alerts" title="Change {changed.name}" close={() => (changed = null)}>
    <ReceiverForm isKnown bind:name={changed.name} bind:fields={changed.fields} save={change} />
  </Dialog>
{/if}
{#if removed}
  {const name = $derived(removed)}
  <Ask
    help="alerts"
    title="Remove {name}?"
    choices={[{ name: "Remove", text: `${name} no longer gets notifications.`, command: `ev notify-remove ${quoted(name)}`, danger: true, act: () => remove(name) }]}
    close={() => (removed = null)}
  />
{/if}
