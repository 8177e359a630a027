<!-- The backup targets: add one, confirm its recovery key and its place, change it, check it, restore its VMs, remove it. -->
<script lang="ts">
  import { api, ask } from "../api/client";
  import type { BackupTarget } from "../api/types";
  import { connection } from "../live/connection.svelte";
  import { hindrance, lacks } from "../rights";
  import { session } from "../session.svelte";
  import { backupsVersion, room } from "../words/backups";
  import { count, when } from "../words/amounts";
  import Ask from "./Ask.svelte";
  import Button from "./Button.svelte";
  import Dialog from "./Dialog.svelte";
  import Fold from "./Fold.svelte";
  import Form from "./Form.svelte";
  import List from "./List.svelte";
  import RemovedTargets from "./RemovedTargets.svelte";
  import Secret from "./Secret.svelte";

  let { keys = $bindable() }: { keys: { name: string; key: string }[] } = $props();
  const store = connection.store;
  const empty = (target?: BackupTarget) => ({
    location: target?.location ?? "",
    key: "",
    user: "",
    secret: "",
    trust: "",
    region: target?.region ?? "",
    proxy: target?.proxy ?? "",
    isVirtualHost: target?.is_virtual_host ?? false,
    isAppendOnly: target?.is_append_only ?? false,
    allowLocal: false,
  });
  type Access = ReturnType<typeof empty>;
  type What = "key" | "place" | "change" | "check" | "restore" | "remove";

  let name = $state("");
  let fresh = $state(empty());
  let edited = $state(empty());
  let changes = $state(0);
  let chosen = $state.raw<{ what: What; target: BackupTarget } | null>(null);
  const off = $derived(hindrance("administrator"));
  const version = $derived(changes + backupsVersion(store.jobs));

  const path = (name: string) => ({ params: { path: { name } } });
  const isFolder = ({ location }: Access) => /^\s*\//.test(location);
  const isS3 = ({ location }: Access) => /^\s*s3:/.test(location);
  const isHttp = ({ location }: Access) => /^\s*(s3|rest):/.test(location);
  /** A setting that stays as it is in `old` is left out. */
  function given(access: Access, old = empty()) {
    const changed = <K extends keyof Access>(field: K, applies = true) => (applies && access[field] !== old[field] ? access[field] : null);
    return {
      location: access.location,
      key: changed("key"),
      user: changed("user"),
      secret: changed("secret"),
      trust: changed("trust"),
      region: changed("region", isS3(access)),
      proxy: changed("proxy", isHttp(access)),
      is_virtual_host: changed("isVirtualHost", isS3(access)),
      is_append_only: changed("isAppendOnly"),
      allow_local: isFolder(access) && access.location !== old.location ? access.allowLocal : null,
    };
  }
  const close = () => (chosen = null);

  function choose(what: What, target: BackupTarget) {
    edited = empty(target);
    chosen = { what, target };
  }
  async function add() {
    const { key, notes, job } = await ask(api().POST("/v1/backup-targets/{name}", { ...path(name.trim()), body: given(fresh) }));
    if (key) keys = [...keys, { name: name.trim(), key }];
    name = "";
    fresh = empty();
    changes += 1;
    return { notes, job };
  }
  async function confirm(name: string) {
    await ask(api().POST("/v1/backup-targets/{name}/key", { ...path(name), body: { key: edited.key } }));
    keys = keys.filter((shown) => shown.name !== name);
    changes += 1;
    close();
  }
  async function change(target: BackupTarget) {
    const done = await ask(api().PUT("/v1/backup-targets/{name}", { ...path(target.name), body: given(edited, empty(target)) }));
    changes += 1;
    if (done.notes.length === 0) close();
    return done;
  }
  function placeChoices({ name, location, proxy, former_location }: BackupTarget) {
    const accept = {
      name: "Confirm this place",
      text: `The backups go to ${location}${proxy ? ` through ${proxy}` : ""}. Confirm it only if this place is yours, and intended.`,
      command: `ev backup-target-confirm ${name}`,
      act: () => ask(api().POST("/v1/backup-targets/{name}/confirm", { ...path(name), body: { location, proxy } })),
    };
    const undo = {
      name: "Restore the former place",
      text: `The pool uses ${former_location} and its key again.`,
      command: `ev backup-target-undo ${name}`,
      act: () => ask(api().POST("/v1/backup-targets/{name}/undo", path(name))),
    };
    return former_location ? [accept, undo] : [accept];
  }
  const choices = (name: string) => ({
    check: {
      name: "Check the backups",
      text: "A host reads all data of the target. Damage raises an alert.",
      command: `ev backup-verify ${name}`,
      act: () => ask(api().POST("/v1/backup-targets/{name}/verify", { ...path(name), body: { percent: 100 } })),
    },
    restore: {
      name: "Restore the VMs",
      text: "Each VM that this pool lacks is made from its last good backup, with its name, MAC addresses and level. The VMs stay shut down.",
      command: `ev backup-restore-all ${name}`,
      act: async () => {
        const { jobs, notes } = await ask(api().POST("/v1/backup-targets/{name}/restore", path(name)));
        return { notes: [`${count(jobs.length, "VM")} will be restored`, ...notes], jobs };
      },
    },
    remove: {
      name: "Remove the target",
      text: "The backups stay where they are. Only your copy of the recovery key then opens them.",
      command: `ev backup-target-remove ${name}`,
      danger: true,
      act: () => ask(api().DELETE("/v1/backup-targets/{name}", path(name))),
    },
  });
</script>

{#snippet fields(access: Access)}
  <label>
    Location <input required bind:value={access.location} /><small>
      A folder that all hosts have mounted, nfs://HOST/PATH, smb://HOST/SHARE/PATH, sftp:USER@HOST:/PATH, s3:https://HOST/BUCKET or
      rest:https://HOST/PATH
    </small>
  </label>
  {#if isHttp(access)}
    <label>User or access key <input autocomplete="off" bind:value={access.user} /></label>
    <label>Password or secret key <input type="password" autocomplete="off" bind:value={access.secret} /></label>
    <label>
      Certificate of the server’s authority <textarea spellcheck="false" bind:value={access.trust}></textarea><small>
        Only if the hosts do not trust it yet
      </small>
    </label>
    <label>Proxy <input placeholder="http://SERVER:PORT" bind:value={access.proxy} /><small>Only if the hosts need one</small></label>
    {#if isS3(access)}
      <label>Region <input placeholder="eu-central-1" bind:value={access.region} /><small>Only if the server needs it</small></label>
      <label>
        Name of the bucket <select bind:value={access.isVirtualHost}>
          <option value={false}>As the server usually wants it</option><option value={true}>In the host name</option>
        </select>
      </label>
    {/if}
  {:else if /^\s*smb:/.test(access.location)}
    <label>User <input autocomplete="off" bind:value={access.user} /></label>
    <label>Password <input type="password" autocomplete="off" bind:value={access.secret} /></label>
  {:else if isFolder(access)}
    <label>
      A folder on a host’s own drive <select bind:value={access.allowLocal}>
        <option value={false}>Refuse it</option><option value={true}>Accept it</option>
      </select><small>Backups on the system disk or on a storage of VMs are lost with that drive</small>
    </label>
  {:else if /^\s*sftp:/.test(access.location)}
    <label>Private key of SSH <textarea spellcheck="false" bind:value={access.secret}></textarea></label>
    <label>The server’s lines of known_hosts <textarea spellcheck="false" bind:value={access.trust}></textarea></label>
  {/if}
  <label>
    Old backups are deleted by <select bind:value={access.isAppendOnly}>
      <option value={false}>The pool</option><option value={true}>The server, which is append-only</option>
    </select>
  </label>
{/snippet}

<List
  label="Backup targets"
  {version}
  load={() => ask(api().GET("/v1/backup-targets"))}
  headings={["Target", "Location", "Free", "Checked", ""]}
  empty="The pool has no backup target. A fire would destroy all copies of its VMs."
>
  {#snippet row(target: BackupTarget)}
    <tr>
      <th scope="row">{target.name}</th>
      <td>
        {target.location}
        {#if target.proxy}<small>through {target.proxy}</small>{/if}
        {#if target.is_append_only}<small>append-only</small>{/if}
        {#if target.is_unconfirmed}<small><b>No person has confirmed this place</b></small>{/if}
        {#if target.local_drive}<small><b>It is on {target.local_drive}</b></small>{/if}
      </td>
      <td>{room(target)}</td>
      <td>
        {target.is_unchecked ? "Not yet" : when(target.checked, store.time)}{#if target.trouble}<small>{target.trouble}</small>{/if}
        {#if target.is_list_unknown}<small><b>Not listed yet.</b> The page Jobs shows the progress</small>{/if}
        {#if target.is_away}<small>Away: another drive is connected</small>{/if}
        {#if target.last_failure}<small>
            <b>Failed {when(target.last_failure.time, store.time)}:</b>
            {target.last_failure.message}
          </small>{/if}
      </td>
      <td>
        {#if target.is_unconfirmed || target.local_drive}<Button {off} onclick={() => choose("place", target)}>
            Confirm the place
          </Button>{/if}
        {#if !target.is_key_stored || target.is_key_pending}<Button {off} onclick={() => choose("key", target)}>
            Confirm the key
          </Button>{/if}
        <Button off={hindrance("operator")} onclick={() => choose("check", target)}>Check</Button>
        <Button {off} onclick={() => choose("change", target)}>Change</Button>
        <Button {off} onclick={() => choose("restore", target)}>Restore all</Button>
        <Button danger {off} onclick={() => choose("remove", target)}>Remove</Button>
      </td>
    </tr>
  {/snippet}
</List>
<RemovedTargets {version} changed={() => (changes += 1)} />
{#each keys as shown (shown.key)}
  <Secret title="The recovery key of {shown.name}" text={shown.key}>
    <p>It is shown only once. If the pool is lost, nothing else opens the backups. Store it outside of the pool, and then confirm it.</p>
  </Secret>
{/each}
{#if !session.onlyLooks}
  <Fold title="Add a target">
    <Form button="Add the target" send={add} off={lacks("administrator")}>
      <label>Name of the target <input required maxlength="63" bind:value={name} /></label>
      {@render fields(fresh)}
      <label>
        Recovery key <input type="password" autocomplete="off" bind:value={fresh.key} /><small>
          Only if the location has backups already
        </small>
      </label>
    </Form>
  </Fold>
{/if}
{#if chosen}
  {const { what, target: whole } = $derived(chosen)}
  {const target = $derived(whole.name)}
  {#if what === "key"}
    <Dialog help="backups#add-a-target" title="Confirm the recovery key of {target}" {close}>
      <Form button="Confirm" send={() => confirm(target)}>
        <label>Your copy of the key <input required autocomplete="off" spellcheck="false" bind:value={edited.key} /></label>
      </Form>
    </Dialog>
  {:else if what === "place"}
    <Ask
      help="ransomware#what-a-token-can-do"
      title="Is {target} at the right place?"
      choices={placeChoices(whole)}
      {close}
      after={() => (changes += 1)}
    />
  {:else if what === "change"}
    <Dialog help="backup-targets" title="Change {target}" {close}>
      <p>Empty fields of credentials keep their values. A new location or proxy needs its secret again.</p>
      <Form button="Save" send={() => change(whole)}>{@render fields(edited)}</Form>
    </Dialog>
  {:else}
    {const choice = $derived(choices(target)[what])}
    <Ask
      help="backups#check-and-delete"
      title="{target}: {choice.name}?"
      choices={[choice]}
      mustType={what === "remove" ? target : ""}
      {close}
      after={() => (changes += 1)}
    />
  {/if}
{/if}

<style>
  td small {
    display: block;
  }
</style>
