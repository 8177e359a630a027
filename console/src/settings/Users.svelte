<!-- People: what they may do, and how they get in. -->
<script lang="ts">
  import { api, ask } from "../api/client";
  import { named as path } from "../api/names";
  import type { UserView } from "../api/types";
  import { connection } from "../live/connection.svelte";
  import Ask from "../parts/Ask.svelte";
  import Button from "../parts/Button.svelte";
  import Dialog from "../parts/Dialog.svelte";
  import Form from "../parts/Form.svelte";
  import List from "../parts/List.svelte";
  import Secret from "../parts/Secret.svelte";
  import { hindrance } from "../rights";
  import { when } from "../words/amounts";
  import { quoted } from "../words/quoted";
  import RoleFields from "./RoleFields.svelte";
  import { fromFields, roleWords, toFields, type RoleFor } from "./roles";

  const store = connection.store;

  let version = $state(0);
  let name = $state("");
  let roles = $state<RoleFor[]>([{ role: "operator", on: "" }]);
  /** The user whose roles are being changed. */
  let changed = $state<{ name: string; roles: RoleFor[] } | null>(null);
  let invited = $state.raw<{ name: string; link: string; until: string } | null>(null);
  let asks = $state.raw<{ user: UserView; what: "remove" | "invite" | "factor" } | null>(null);
  const off = $derived(hindrance("administrator"));

  async function invite(user: string) {
    const answer = await ask(api().POST("/v1/users/{name}/invitation", path(user)));
    invited = { name: user, link: answer.link ?? answer.invitation, until: answer.expires };
    version += 1;
  }
  const set = (name: string, roles: RoleFor[]) => ask(api().PUT("/v1/users/{name}", { ...path(name), body: { roles: fromFields(roles) } }));
  async function add() {
    await set(name, roles);
    await invite(name);
    name = "";
  }
  async function change() {
    if (changed) await set(changed.name, changed.roles);
    changed = null;
    version += 1;
  }
  const choice = $derived.by(() => {
    if (!asks) return null;
    const user = asks.user.name;
    if (asks.what === "invite") {
      const text = `${user} gets a link with which to set a new password. It works once, within 24 hours. The old password works until then.`;
      return { name: "Make a link", text, command: `ev user-invite ${quoted(user)}`, act: () => invite(user) };
    }
    if (asks.what === "factor") {
      const text = `Use this if ${user} has lost the phone and the recovery codes. ${user} then signs in with the password alone, and can set up another phone.`;
      const act = async () => {
        await ask(api().DELETE("/v1/users/{name}/second-factor", path(user)));
        version += 1;
      };
      return { name: `Remove the second factor of ${user}`, text, command: `ev user-factor-remove ${quoted(user)}`, danger: true, act };
    }
    const text = `${user} is signed out everywhere and can’t sign in again. Tokens that ${user} made stay.`;
    const act = async () => {
      await ask(api().DELETE("/v1/users/{name}", path(user)));
      version += 1;
    };
    return { name: `Remove ${user}`, text, command: `ev user-remove ${quoted(user)}`, danger: true, act };
  });
</script>

{#if invited}
  <Secret title="Give this link to {invited.name}" text={invited.link}>
    <p class="quiet">{invited.name} sets a password there. The link works once, until {when(invited.until, store.time)}, and is shown only now.</p>
  </Secret>
{/if}
<List
  label="Users"
  {version}
  load={() => ask(api().GET("/v1/users"))}
  headings={["Name", "Role", "Password", "Second factor", "Signed in from", ""]}
  empty="Nobody has an account yet. root on a host can still do everything."
>
  {#snippet row(user: UserView)}
    <tr>
      <th scope="row">{user.name}</th>
      <td>{user.roles.map(roleWords).join(", ")}</td>
      <td>{user.has_password ? "set" : user.invited_until ? `invited until ${when(user.invited_until, store.time)}` : "none"}</td>
      <td>{user.has_second_factor ? "yes" : "no"}</td>
      <td>{[...new Set(user.sessions.map((session) => session.from))].join(", ")}</td>
      <td>
        <Button {off} onclick={() => (changed = { name: user.name, roles: toFields(user.roles) })}>Change role</Button>
        <Button {off} onclick={() => (asks = { user, what: "invite" })}>New password</Button>
        {#if user.has_second_factor}<Button danger {off} onclick={() => (asks = { user, what: "factor" })}>Remove second factor</Button>{/if}
        <Button danger {off} onclick={() => (asks = { user, what: "remove" })}>Remove</Button>
      </td>
    </tr>
  {/snippet}
</List>
<Form button="Add a user" send={add}>
  <label>Name <input required autocomplete="off" bind:value={name} /></label>
  <RoleFields bind:roles />
</Form>
{#if changed}
  <Dialog help="access#people" title="What {changed.name} may do" close={() => (changed = null)}>
    <Form button="Save" send={change}><RoleFields bind:roles={changed.roles} /></Form>
  </Dialog>
{/if}
{#if asks && choice}<Ask help="access#people" title="{choice.name}?" choices={[choice]} close={() => (asks = null)} />{/if}
