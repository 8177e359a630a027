<!-- The machines of the pool: adding and removing hosts and quorum servers. -->
<script lang="ts">
  import { api, ask } from "../api/client";
  import { headingsOfCards } from "../cards";
  import { connection } from "../live/connection.svelte";
  import Ask from "../parts/Ask.svelte";
  import Button from "../parts/Button.svelte";
  import Form from "../parts/Form.svelte";
  import Mark from "../parts/Mark.svelte";
  import Scroll from "../parts/Scroll.svelte";
  import Secret from "../parts/Secret.svelte";
  import { hindrance, lacks } from "../rights";
  import { when } from "../words/amounts";
  import { quoted } from "../words/quoted";
  import Isolation from "./Isolation.svelte";
  import QuorumAddress from "./QuorumAddress.svelte";

  const VALID_S = 3_600;
  const store = connection.store;
  const members = $derived(store.pool?.members ?? []);
  const servers = $derived(members.filter((member) => member.kind === "quorum-server").map((member) => member.name));
  let token = $state.raw<{ token: string; expires: string } | null>(null);
  let name = $state("");
  let invitation = $state("");
  let removed = $state.raw<(typeof members)[number] | null>(null);

  const invite = async () => (token = await ask(api().POST("/v1/tokens/host", { body: { valid_s: VALID_S } })));
  async function add() {
    const done = await ask(api().POST("/v1/quorum-servers", { body: { name, invitation } }));
    name = invitation = "";
    return done;
  }
  const choice = $derived.by(() => {
    if (!removed) return null;
    const { name, kind, reachable } = removed;
    if (kind === "host") {
      const text = `${name} leaves the pool. Its VMs must have moved or been deleted first. The pool then gets new keys, which ends all tokens and signs everybody out.`;
      const act = () => ask(api().DELETE("/v1/hosts/{host}", { params: { path: { host: name }, query: { force: !reachable } } }));
      return { name: `Remove ${name}`, text, command: `ev host-remove ${quoted(name)}${reachable ? "" : " --force"}`, danger: true, act };
    }
    const text = `With ${name}, the pool loses a vote. With two hosts and no quorum server, the loss of one host can stop everything.`;
    const act = () => ask(api().DELETE("/v1/quorum-servers/{server}", { params: { path: { server: name } } }));
    return { name: `Remove ${name}`, text, command: `ev quorum-remove ${quoted(name)}`, danger: true, act };
  });
</script>

<Scroll label="Hosts and quorum servers">
  <table class="cards" style={headingsOfCards(["", "Kind", "Address", "Vote"])}>
    <thead><tr><th>Name</th><th>Kind</th><th>Address</th><th>Vote</th><th><span class="unseen">Actions</span></th></tr></thead>
    <tbody>
      {#each members as member (member.id)}
        <tr>
          <th scope="row"><Mark kind={member.reachable ? "good" : "bad"} /> {member.name}</th>
          <td>{member.kind === "host" ? "Host" : "Quorum server"}{member.master ? ", pool master" : ""}</td>
          <td><code>{member.address}</code></td>
          <td>{member.votes ? "yes" : "no"}</td>
          <td class="number"><Button danger off={hindrance("administrator")} onclick={() => (removed = member)}>Remove</Button></td>
        </tr>
      {/each}
    </tbody>
  </table>
</Scroll>
{#if token}
  <Secret title="Run ev host-join on the new host, and give it this token" text={token.token}>
    <p class="quiet">It works once, until {when(token.expires, store.time)}.</p>
  </Secret>
{/if}
<Form button="Add a host" send={invite} off={lacks("administrator")}><p>Install Evenkeel on the new machine first. Then this makes a token, with which that machine can join.</p></Form>
<Form button="Add a quorum server" send={add} off={lacks("administrator")}>
  <label>Name <input required bind:value={name} /></label>
  <label>Invitation <input required bind:value={invitation} /><small><code>ev-quorumd invite</code> on that machine prints it</small></label>
</Form>
{#if servers.length}<QuorumAddress {servers} />{/if}
<Isolation />
{#if choice}<Ask help="repair#when-a-host-is-lost-for-good" title="{choice.name}?" choices={[choice]} close={() => (removed = null)} />{/if}
