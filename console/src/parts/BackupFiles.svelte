<!-- Browses the guest's file systems in a backup, and fetches a file or a folder. -->
<script lang="ts">
  import { act } from "../api/act.svelte";
  import { Attempt } from "../api/attempt.svelte";
  import { api, ask, Refusal } from "../api/client";
  import type { ApiError, Backup, Browsed } from "../api/types";
  import { connection } from "../live/connection.svelte";
  import { said } from "../live/said";
  import { size, when } from "../words/amounts";
  import Dialog from "./Dialog.svelte";
  import Fold from "./Fold.svelte";
  import Form from "./Form.svelte";
  import Outcome from "./Outcome.svelte";
  import Problem from "./Problem.svelte";
  import Progress from "./Progress.svelte";
  import Scroll from "./Scroll.svelte";

  const { backup, close }: { backup: Backup; close: () => void } = $props();
  type System = Browsed["file_systems"][number];
  interface Place {
    system?: System;
    folders: string[];
    /** Where each page after the first one has begun. */
    offsets: number[];
  }
  const store = connection.store;
  const attempt = new Attempt();
  let place = $state.raw<Place>({ folders: [], offsets: [] });
  let found = $state.raw<Browsed | null>(null);
  let problem = $state.raw<ApiError | null>(null);
  let typed = $state("");
  let trail: HTMLElement;
  const offset = $derived(place.offsets.at(-1) ?? 0);
  const nameOf = (system: System) => system.place ?? system.device;

  $effect(() => {
    const query = place.system ? { ...locate(place.folders), offset } : {};
    const left = new AbortController();
    [found, problem] = [null, null];
    const request = { params: { path: { id: backup.id }, query }, signal: left.signal };
    void (async () => {
      try {
        do {
          // The host holds each request for a moment, so this loop needs no pause.
          const answer = await Promise.resolve().then(() => act(() => ask(api().GET("/v1/backups/{id}/files", request))));
          if (!left.signal.aborted) found = answer;
        } while (found?.waiting && !left.signal.aborted);
      } catch (error) {
        if (left.signal.aborted) return;
        if (!(error instanceof Refusal)) throw error;
        problem = error.error;
      }
    })();
    return () => left.abort();
  });

  /** Below the root of Linux, other file systems can be mounted. Their folders must not look empty. */
  function locate(folders: string[]): { file_system: string | null; path: string } {
    const mounted = place.system?.place?.startsWith("/") ? place.system.place : null;
    return {
      file_system: mounted ? null : (place.system?.device ?? null),
      path: `${mounted?.replace(/\/$/, "") ?? ""}/${folders.join("/")}`,
    };
  }
  function open(system: System | undefined, folders: string[], offsets: number[] = []): void {
    place = { system, folders, offsets };
    trail.focus();
  }
  const extract = ({ file_system, path }: ReturnType<typeof locate>) =>
    ask(api().POST("/v1/backups/{id}/files", { params: { path: { id: backup.id } }, body: { file_system, paths: [path] } }));
</script>

<Dialog help="backups#single-files" title="Files of {backup.vm} from {when(backup.taken, store.time)}" isDone wide {close}>
  <div class="stack">
    <nav aria-label="Folders above" tabindex="-1" bind:this={trail}>
      <button class="name" onclick={() => open(undefined, [])}>File systems</button>
      {#each place.system ? [nameOf(place.system), ...place.folders] : [] as name, depth (depth)}
        <span aria-hidden="true">›</span><button class="name" onclick={() => open(place.system, place.folders.slice(0, depth))}>
          <bdi>{name}</bdi>
        </button>
      {/each}
    </nav>
    {#if problem}
      <Problem {problem} />
      <p><button class="button" onclick={() => (place = { ...place })}>Try again</button></p>
    {:else if !found || found.waiting}
      <div>
        <p role="status">{said(found?.waiting ?? "reading the backup")}</p>
        <Progress calm part={null} label="Reading the backup" />
      </div>
    {:else}
      {const end = $derived(offset + found.entries.length)}
      {#if found.places_unknown}
        <p>The installed system can’t be read, so its drive letters and folders are unknown: {found.places_unknown}</p>
      {/if}
      <div class="list">
        <Scroll label="Content">
          <table>
            <tbody>
              {#each found.file_systems as system (system.device)}
                <tr>
                  <td><button class="name" onclick={() => open(system, [])}>{nameOf(system)}</button> <bdi>{system.label}</bdi></td>
                  <td>
                    <small>
                      {[system.kind, system.size_bytes && size(system.size_bytes), system.place && system.device]
                        .filter(Boolean)
                        .join(", ")}
                    </small>
                  </td>
                </tr>
              {/each}
              {#each found.entries as entry, number (number)}
                {const path = $derived([...place.folders, entry.name])}
                <tr>
                  <td>
                    {#if entry.kind === "folder"}<button class="name" onclick={() => open(place.system, path)}>
                        <bdi>{entry.name}</bdi>
                      </button>{:else}<bdi>{entry.name}</bdi>{/if}
                    <small>
                      {entry.size_bytes == null ? entry.kind : size(entry.size_bytes)}{entry.changed
                        ? `, ${when(entry.changed, store.time)}`
                        : ""}
                    </small>
                  </td>
                  <td class="number">
                    {#if entry.kind === "file" || entry.kind === "folder"}
                      <button
                        class="button"
                        aria-label="Fetch {entry.name}"
                        disabled={attempt.isBusy}
                        onclick={() => attempt.make(() => act(() => extract(locate(path))))}
                      >
                        Fetch
                      </button>
                    {/if}
                  </td>
                </tr>
              {/each}
              {#if found.total + found.file_systems.length === 0}
                <tr>
                  <td class="empty">{place.system ? "This folder is empty." : "The host has found no file system on these disks."}</td>
                </tr>
              {/if}
            </tbody>
          </table>
        </Scroll>
      </div>
      {#if found.total > found.entries.length}
        <p>
          {offset + 1} to {end} of {found.total}
          <button class="button" disabled={offset === 0} onclick={() => open(place.system, place.folders, place.offsets.slice(0, -1))}>
            Previous
          </button>
          <button class="button" disabled={end >= found.total} onclick={() => open(place.system, place.folders, [...place.offsets, end])}>
            Next
          </button>
        </p>
      {/if}
    {/if}
    <div><Outcome {attempt} /></div>
    <Fold title="Type a path instead">
      <Form button="Read the files" send={() => extract({ file_system: locate([]).file_system, path: typed.trim() })}>
        <label>File or folder in the guest <input required placeholder="/etc/hosts or D:\Data" bind:value={typed} /></label>
      </Form>
    </Fold>
  </div>
</Dialog>

<style>
  .stack {
    gap: 10px;
  }
  nav span {
    margin-inline: 8px;
  }
  .list > :global(div) {
    max-height: 42vh;
  }
  td {
    padding-block: 4px;
  }
  .name {
    min-width: 24px;
    min-height: 28px;
    padding: 0;
    font: inherit;
    font-weight: 620;
    color: inherit;
    text-align: left;
    text-decoration: underline;
    background: none;
    border: 0;
    cursor: pointer;
  }
</style>
