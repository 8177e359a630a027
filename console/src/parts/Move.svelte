<!-- Lets a running VM continue on another host, or cancels its move. -->
<script lang="ts">
  import { untrack } from "svelte";
  import { api, ask } from "../api/client";
  import { pathOf } from "../api/names";
  import type { Vm } from "../api/types";
  import { move, switchTo } from "../api/vms";
  import { connection } from "../live/connection.svelte";
  import { targets } from "../words/moves";
  import { quoted } from "../words/quoted";
  import Ask from "./Ask.svelte";

  const { vm, close }: { vm: Vm; close: () => void } = $props();
  const PAUSE = "Its clients keep their connections and wait for less than a second.";

  // The dialog shows the VM as it was when the dialog opened. When the VM has moved, no button that moves it back may come under the pointer.
  const { title, choices } = untrack(() => {
    const name = quoted(vm.name);
    if (vm.moving_to) {
      return {
        title: `Cancel the move of ${vm.name}?`,
        choices: [
          {
            name: `Keep it on ${vm.active}`,
            text: `${vm.name} is moving to ${vm.moving_to}. It continues to run on ${vm.active} instead.`,
            command: `ev vm-move ${name} --cancel`,
            act: () => ask(api().DELETE("/v1/vms/{vm}/move", pathOf(vm))),
          },
        ],
      };
    }
    // The VM can have shut down since the page offered the move.
    if (vm.power === "off") return { title: `${vm.name} is shut down, so it can’t move`, choices: [] };
    if (vm.level === 3) {
      const other = vm.memory ?? targets(vm, [])[0] ?? "its other host";
      return {
        title: `Switch ${vm.name} to ${other}?`,
        choices: [
          {
            name: `Continue on ${other}`,
            text: `${vm.name} continues from its memory on ${other}. ${PAUSE} ${vm.active} then stands by.`,
            command: `ev vm-switch ${name} --to ${quoted(other)}`,
            act: () => switchTo(vm, other),
          },
        ],
      };
    }
    const hosts = targets(vm, connection.store.hosts);
    const first = vm.level === 0 ? "Its disks and its memory are" : "Its memory is";
    return {
      title: hosts.length ? `Move ${vm.name} to another host?` : `There is no other host for ${vm.name}`,
      choices: [
        ...hosts.map((host) => ({
          name: `Move to ${host}`,
          text: `${first} sent to ${host} while it runs. Then it continues there. ${PAUSE}`,
          command: `ev vm-move ${name} --to ${quoted(host)}`,
          act: () => move(vm, host),
        })),
        ...hosts.map((host) => ({
          name: `Restart on ${host}`,
          text: `The guest shuts down on ${vm.active}, and starts on ${host}. Use this if its memory can’t be sent.`,
          command: `ev vm-move ${name} --to ${quoted(host)} --restart`,
          danger: true,
          act: () => move(vm, host, true),
        })),
      ],
    };
  });
</script>

<Ask help="maintenance#move-a-vm" {title} {choices} {close} />
