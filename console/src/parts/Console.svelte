<!-- The guest's screen or its serial line. It connects again when the VM restarts or continues on its other host. -->
<script lang="ts">
  import { again } from "../api/act.svelte";
  import { protocols, socketOf } from "../api/socket";
  import type { Vm } from "../api/types";
  import { connection } from "../live/connection.svelte";
  import { lacks } from "../rights";
  import { to } from "../router.svelte";
  import { session } from "../session.svelte";
  import ScreenTools from "./ScreenTools.svelte";

  const { vm }: { vm: Vm } = $props();
  const AGAIN_MS = 1_000;
  /** After so many failures, the person is told what to do. */
  const TRIED = 3;

  let shows = $state<"screen" | "serial">("screen");
  let place = $state<HTMLElement>();
  let frame = $state<HTMLElement>();
  let isOpen = $state(false);
  /** Attempts in a row that have opened nothing. */
  let failures = $state(0);
  /** A change of this number makes the page connect to the screen again. */
  let attempt = $state(0);
  const off = $derived(lacks("operator", vm) || (vm.power === "off" ? `${vm.name} is shut down.` : ""));
  const uuid = $derived(vm.uuid);
  const isElsewhere = $derived(connection.address !== location.origin);

  async function signInAgain() {
    if (await again.ask()) [failures, attempt] = [0, attempt + 1];
  }

  /** The guest gets all other keys, also Tab. */
  function giveKeyboardBack(event: KeyboardEvent) {
    if (!(event.ctrlKey && event.key === "]")) return;
    event.stopPropagation();
    (document.fullscreenElement?.querySelector("button") ?? document.getElementById("after-console"))?.focus();
  }

  $effect(() => {
    void attempt;
    const target = place;
    if (!target || off || shows !== "screen" || !session.token) return;
    const [address, token] = [socketOf(connection.address, { uuid }, "screen"), session.token];
    let end = () => {};
    let isOver = false;
    const begin = ({ default: Rfb }: typeof import("@novnc/novnc")) => {
      if (isOver) return;
      const screen = new Rfb(target, address, { wsProtocols: protocols(token) });
      screen.scaleViewport = true;
      // noVNC takes the keyboard only after a click.
      const canvas = target.querySelector("canvas");
      if (canvas) Object.assign(canvas, { tabIndex: 0, role: "application", ariaLabel: "Screen of the guest" });
      screen.addEventListener("connect", () => {
        isOpen = true;
        failures = 0;
      });
      screen.addEventListener("disconnect", () => {
        // If a host is dead, the browser reports the end of the connection only seconds after the page has closed it.
        // By then, the page uses the next connection.
        if (isOver) return;
        if (!isOpen) failures += 1;
        isOpen = false;
        setTimeout(() => (attempt += 1), AGAIN_MS);
      });
      end = () => screen.disconnect();
    };
    // Its file comes from the host that served this page, which can be dead.
    import("@novnc/novnc").then(begin, () => (failures = TRIED));
    return () => {
      isOver = true;
      isOpen = false;
      end();
    };
  });
</script>

<div class="bar">
  <div role="group" aria-label="Which console">
    <button class="button" aria-pressed={shows === "screen"} onclick={() => (shows = "screen")}>Screen</button>
    <button class="button" aria-pressed={shows === "serial"} onclick={() => (shows = "serial")}>Serial line</button>
  </div>
  <p class="quiet" role="status">
    {#if !off}{shows === "serial" || isOpen ? "Ctrl+] gives the keyboard back to this page." : "Connecting to the screen …"}{/if}
  </p>
</div>
{#if isElsewhere && (shows === "serial" || failures >= TRIED)}
  <p class="panel">
    The host that this page came from did not answer. The console opens on the page of
    <a href="{connection.address}/{to('vms', vm.name, 'console')}">{connection.nameOf(connection.address)}</a>.
  </p>
{:else if shows === "serial" || failures >= TRIED}
  <p class="quiet">
    Nothing appears? The VM may be starting. If you have not changed anything for half an hour, the console needs your password:
    <button class="button" onclick={signInAgain}>Give it again</button>
  </p>
{/if}
{#if off}
  <p class="panel empty">{off}</p>
{:else if shows === "screen"}
  <div class="frame" bind:this={frame}>
    {#if frame}<ScreenTools {vm} {frame} />{/if}
    <!-- svelte-ignore a11y_no_static_element_interactions (the keys are those of the canvas in it) -->
    <div class="screen" bind:this={place} onkeydowncapture={giveKeyboardBack}></div>
  </div>
{:else}
  <iframe class="screen" title="Serial line of {vm.name}" src="/serial.html#{encodeURIComponent(`${vm.uuid},${connection.address}`)}"></iframe>
{/if}
<button id="after-console" class="unseen">End of the console</button>

<style>
  .bar {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 6px 14px;
  }
  [aria-pressed="true"] {
    border-color: var(--text);
    box-shadow: inset 0 0 0 1px var(--text);
  }
  .screen {
    width: 100%;
    height: max(360px, calc(100vh - 330px));
    background: #000;
    border: 0;
    border-radius: 9px;
    overflow: hidden;
  }
  .frame {
    display: flex;
    flex-direction: column;
    gap: 8px;
  }
  .frame:fullscreen {
    padding: 8px;
    background: var(--panel);
  }
  .frame:fullscreen .screen {
    flex: 1;
    height: 0;
  }
</style>
