<!-- Backup targets that were removed without a fresh password. It shows nothing while there are none. -->
<script lang="ts">
  import { api, ask } from "../api/client";
  import type { RemovedTarget } from "../api/types";
  import { connection } from "../live/connection.svelte";
  import { hindrance } from "../rights";
  import { when } from "../words/amounts";
  import Ask from "./Ask.svelte";
  import Button from "./Button.svelte";

  const { version, changed }: { version: number; changed: () => void } = $props();
  const store = connection.store;

  let all = $state.raw<RemovedTarget[]>([]);
  let chosen = $state.raw<RemovedTarget | null>(null);

  $effect(() => {
    void version;
    // The list of targets names the fault if the pool does not answer. A pool of an earlier release keeps no removed targets.
    void api()
      .GET("/v1/removed-backup-targets")
      .then(
        ({ data }) => (all = data ?? []),
        () => undefined,
      );
  });
  const restore = ({ name, location }: RemovedTarget) => ({
    name: "Restore the target",
    text: `The pool uses ${location} again, and lists its backups. Its schedules continue.`,
    command: `ev backup-target-undo ${name}`,
    act: () => ask(api().POST("/v1/backup-targets/{name}/undo", { params: { path: { name } } })),
  });
</script>

{#each all as target (target.name)}
  <p>
    <b>{target.name}</b> at {target.location} was removed without a fresh password: {when(target.removed, store.time)}.
    <Button off={hindrance("administrator")} onclick={() => (chosen = target)}>Restore</Button>
  </p>
{/each}
{#if chosen}
  <Ask
    help="ransomware#after-a-token-was-stolen"
    title="Restore {chosen.name}?"
    choices={[restore(chosen)]}
    close={() => (chosen = null)}
    after={changed}
  />
{/if}

<style>
  p {
    overflow-wrap: anywhere;
  }
</style>
