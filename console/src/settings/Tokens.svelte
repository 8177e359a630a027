<!-- What programs use instead of a name and a password. -->
<script lang="ts">
  import { api, ask } from "../api/client";
  import type { TokenView } from "../api/types";
  import { connection } from "../live/connection.svelte";
  import Ask from "../parts/Ask.svelte";
  import Button from "../parts/Button.svelte";
  import Form from "../parts/Form.svelte";
  import List from "../parts/List.svelte";
  import Secret from "../parts/Secret.svelte";
  import { hindrance } from "../rights";
  import { when } from "../words/amounts";
  import RoleFields from "./RoleFields.svelte";
  import { fromFields, roleWords, type RoleFor } from "./roles";

  const DAY_S = 86_400;
  const store = connection.store;
  let version = $state(0);
  let name = $state("");
  let roles = $state<RoleFor[]>([{ role: "viewer", on: "" }]);
  let days = $state(90);
  let from = $state("");
  let made = $state.raw<{ name: string; token: string } | null>(null);
  let revoked = $state.raw<TokenView | null>(null);

  async function add() {
    const networks = from.split(/[\s,]+/).filter(Boolean);
    const answer = await ask(api().POST("/v1/tokens/api", { body: { name, ...fromFields(roles)[0], valid_s: days * DAY_S, from: networks } }));
    made = { name, token: answer.token };
    name = "";
    version += 1;
  }
  async function revoke(id: string) {
    await ask(api().DELETE("/v1/tokens/{id}", { params: { path: { id } } }));
    version += 1;
  }
</script>

{#if made}
  <Secret title="Token of {made.name}" text={made.token}><p class="quiet">It is shown only now. The pool keeps only a hash of it.</p></Secret>
{/if}
<List
  label="Tokens"
  {version}
  load={() => ask(api().GET("/v1/tokens"))}
  headings={["For", "Role", "Ends", "Last used", ""]}
  empty="No program has a token."
>
  {#snippet row(token: TokenView)}
    <tr>
      <th scope="row">{token.name || token.id}</th>
      <td>{roleWords(token)}{token.from.length ? `, only from ${token.from.join(", ")}` : ""}</td>
      <td>{token.expires ? when(token.expires, store.time) : "never"}</td>
      <td>{token.last_used ? `${when(token.last_used, store.time)}${token.last_used_from ? ` from ${token.last_used_from}` : ""}` : "never"}</td>
      <td><Button danger off={hindrance("administrator")} onclick={() => (revoked = token)}>Revoke</Button></td>
    </tr>
  {/snippet}
</List>
<Form button="Make a token" send={add}>
  <label>Program that will use it <input required bind:value={name} /></label>
  <RoleFields bind:roles isOne />
  <label>Valid for days <input type="number" min="1" max="3650" required bind:value={days} /></label>
  <label>Only from these networks <input placeholder="192.0.2.0/24" bind:value={from} /><small>Empty: from everywhere</small></label>
</Form>
{#if revoked}
  {const token = $derived(revoked)}
  <Ask
    help="access#programs-and-scripts"
    title="Revoke the token of {token.name || token.id}?"
    choices={[{ name: "Revoke", text: "Programs that use it are refused from now on.", command: `ev token-revoke ${token.id}`, danger: true, act: () => revoke(token.id) }]}
    close={() => (revoked = null)}
  />
{/if}
