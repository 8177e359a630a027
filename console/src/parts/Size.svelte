<!-- Name, labels, processors, memory and start order of a VM. A running guest gets other processors and memory at its next start. -->
<script lang="ts">
  import { untrack } from "svelte";
  import { api, ask } from "../api/client";
  import { isName, NAME_RULE, pathOf } from "../api/names";
  import type { Vm } from "../api/types";
  import { lacks } from "../rights";
  import { router, to } from "../router.svelte";
  import { bytesOf } from "../api/sizes";
  import { labelsOf } from "../words/vm";
  import Form from "./Form.svelte";
  import SizeField from "./SizeField.svelte";

  const { vm, after }: { vm: Vm; after: () => void } = $props();

  /** As the fields show it until the person changes them. */
  let known = untrack(() => {
    const { vcpus, memory_mib } = vm.next_size ?? vm;
    return { name: vm.name, vcpus, memory_mib, start_order: vm.start_order, labels: labelsOf(vm).join(" ") };
  });
  let name = $state(known.name);
  let vcpus = $state(known.vcpus);
  let memory = $state<number | string>(known.memory_mib / 1024);
  let order = $state(known.start_order);
  const present = known.memory_mib * 1024 ** 2;
  let labels = $state(known.labels);
  const off = $derived(lacks("administrator") || (name === vm.name || isName(name) ? "" : NAME_RULE));

  async function change() {
    const wanted = { name, vcpus, memory_mib: (await bytesOf(memory, present)) / 1024 ** 2, start_order: order, labels };
    // What somebody else has changed meanwhile stays, unless this person has changed the same.
    const body = {
      name: wanted.name === known.name ? null : wanted.name,
      vcpus: wanted.vcpus === known.vcpus ? null : wanted.vcpus,
      memory_mib: wanted.memory_mib === known.memory_mib ? null : wanted.memory_mib,
      start_order: wanted.start_order === known.start_order ? null : wanted.start_order,
      labels: wanted.labels === known.labels ? null : wanted.labels.split(/[\s,]+/).filter(Boolean),
    };
    // The old name will not lead to this page any more.
    if (body.name) location.hash = to("vms", vm.uuid, "hardware") + router.search;
    const done = await ask(api().PUT("/v1/vms/{vm}", { ...pathOf(vm), body }));
    known = wanted;
    return done;
  }
</script>

<Form button="Change the VM" send={change} {after} {off}>
  <label>Name <input required autocomplete="off" bind:value={name} /></label>
  <label>Labels <input autocomplete="off" placeholder="shop web" bind:value={labels} /><small>People can have a role for all VMs with a label</small></label>
  <label>Processors <input type="number" min="1" max="255" required bind:value={vcpus} /><small>From its next start on</small></label>
  <label>Memory in GiB <SizeField {present} bind:value={memory} /><small>From its next start on</small></label>
  <label>Start order <input type="number" min="0" required bind:value={order} /><small>VMs with a lower number start earlier</small></label>
</Form>
