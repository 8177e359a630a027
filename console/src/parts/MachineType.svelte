<!-- Gives a VM another machine type, from its next start on. -->
<script lang="ts">
  import { api, ask } from "../api/client";
  import { pathOf } from "../api/names";
  import type { Vm } from "../api/types";
  import { lacks } from "../rights";
  import Form from "./Form.svelte";

  const { vm, after }: { vm: Vm; after: () => void } = $props();
  let machine = $state("newest");

  const change = () => ask(api().PUT("/v1/vms/{vm}", { ...pathOf(vm), body: { machine } }));
</script>

<Form button="Change the type" send={change} {after} off={lacks("administrator")}>
  <label>
    Machine type <input required autocomplete="off" spellcheck="false" bind:value={machine} />
    <small>“newest”, or a type of QEMU such as pc-q35-10.0. From its next start on</small>
  </label>
</Form>
