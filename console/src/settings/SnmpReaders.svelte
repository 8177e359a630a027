<!-- Monitoring systems that can query the hosts by SNMP. -->
<script lang="ts">
  import { api, ask } from "../api/client";
  import { named as path } from "../api/names";
  import type { SnmpReader } from "../api/types";
  import Ask from "../parts/Ask.svelte";
  import Button from "../parts/Button.svelte";
  import Form from "../parts/Form.svelte";
  import List from "../parts/List.svelte";
  import { hindrance } from "../rights";
  import { save } from "../save";
  import { quoted } from "../words/quoted";

  let version = $state(0);
  let name = $state("");
  let snmp = $state<SnmpReader["version"]>("3");
  let password = $state("");
  let removed = $state<string | null>(null);

  async function add() {
    const done = await ask(api().PUT("/v1/snmp-readers/{name}", { ...path(name), body: { version: snmp, password } }));
    name = password = "";
    version += 1;
    return done;
  }
  const removal = (name: string) => ({
    name: "Remove",
    text: `The hosts no longer answer ${name}.`,
    command: `ev snmp-remove ${quoted(name)}`,
    danger: true,
    act: async () => {
      await ask(api().DELETE("/v1/snmp-readers/{name}", path(name)));
      version += 1;
    },
  });
  /** Few people need it, so the browser loads it only now. */
  const describe = async () => save("EVENKEEL-MIB.txt", "text/plain", (await import("../../../crates/ev-snmp/mib/EVENKEEL-MIB.txt?raw")).default);
</script>

<p class="quiet">Every host answers for the whole pool, on UDP port 161. EVENKEEL-MIB describes the values to monitoring systems.</p>
<p><button class="button" onclick={describe}>Save EVENKEEL-MIB</button></p>
<List label="Monitoring systems" {version} load={() => ask(api().GET("/v1/snmp-readers"))} headings={["Name", "SNMP", ""]} empty="No monitoring system can query the hosts.">
  {#snippet row(one: SnmpReader)}
    <tr>
      <th scope="row">{one.name}</th>
      <td>{one.version}</td>
      <td><Button danger off={hindrance("administrator")} onclick={() => (removed = one.name)}>Remove</Button></td>
    </tr>
  {/snippet}
</List>
<Form button="Allow this system" send={add}>
  <label>Name <input required autocomplete="off" bind:value={name} /><small>{snmp === "3" ? "The user that the monitoring system names" : "Any name"}</small></label>
  <label>Version <select bind:value={snmp}><option value="3">SNMP 3, encrypted</option><option value="2c">SNMP 2c, readable by everybody on the way</option></select></label>
  <label>{snmp === "3" ? "Password" : "Community"} <input type="password" autocomplete="new-password" required bind:value={password} /></label>
</Form>
{#if removed}<Ask help="alerts#snmp-your-monitoring-system-queries-the-hosts" title="Remove {removed}?" choices={[removal(removed)]} close={() => (removed = null)} />{/if}
