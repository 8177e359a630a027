<!-- Leads through a failback, which is a planned failover in the other direction. Each site offers its own steps. -->
<script lang="ts">
  import type { SiteStep } from "../words/copies";
  import Button from "./Button.svelte";
  import Dialog from "./Dialog.svelte";

  const { runsHere, begin, close }: { runsHere: boolean; begin: (step: SiteStep) => void; close: () => void } = $props();
  const STEPS: { step: SiteStep; isOfOwner: boolean; name: string; text: string }[] = [
    { step: "token", isOfOwner: true, name: "Add a standby site", text: "The site that runs the VMs makes a token." },
    { step: "source", isOfOwner: false, name: "Keep copies of another pool", text: "The other site fetches the changes." },
    { step: "hand-over", isOfOwner: true, name: "Hand VMs over", text: "When these copies are current, the VMs shut down." },
    { step: "start", isOfOwner: false, name: "Start copies here", text: "They start. The disks that they replace stay as a snapshot." },
  ];
</script>

<Dialog help="standby-site#failback" title="Fail back" isDone {close}>
  <div class="stack">
    {#each STEPS as { step, isOfOwner, name, text }, place (step)}
      <p>
        {place + 1}. {text}<br />
        {#if isOfOwner === runsHere}<Button onclick={() => begin(step)}>{name}</Button>{:else}<small>
            In the other console: {name}
          </small>{/if}
      </p>
    {/each}
    <p>5. End the link of steps 1 and 2 on both sites. The older link continues.</p>
  </div>
</Dialog>
