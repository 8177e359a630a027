<!-- Gives a VM another processor model, from its next start on. -->
<script lang="ts">
  import { api, ask } from "../api/client";
  import { pathOf } from "../api/names";
  import type { Vm } from "../api/types";
  import { lacks } from "../rights";
  import Form from "./Form.svelte";

  const { vm, after }: { vm: Vm; after: () => void } = $props();
  let model = $state("best");

  const change = () => ask(api().PUT("/v1/vms/{vm}", { ...pathOf(vm), body: { cpu_model: model } }));
</script>

<Form button="Change the model" send={change} {after} off={lacks("administrator")}>
  <label>
    Processor model <input required autocomplete="off" spellcheck="false" bind:value={model} />
    <small>“best”, or a model of QEMU such as EPYC-Rome-v2. From its next start on</small>
  </label>
</Form>
