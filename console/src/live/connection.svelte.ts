// The connection to the pool that is shown: which host answers, and whether it is still heard. Other pools are reached through the hosts of this one.
import { forgetExports } from "../api/exports";
import type { Host } from "../api/types";
import { inPool } from "../address";
import { router } from "../router.svelte";
import { session } from "../session.svelte";
import { begun } from "./begun.svelte";
import { follow } from "./follow";
import { Store } from "./store.svelte";

/** Hosts send a line at least once a second. After this time without one, the page says as of when it is. */
const SILENT_MS = 3_000;

class Connection {
  readonly store = new Store();
  /** The host that answers, such as `https://192.0.2.11:7411`. At first the one that the page came from. */
  address = $state.raw(location.origin);
  trying = $state.raw(location.origin);
  /** Whether the pool was heard just now. */
  isLive = $state.raw(false);
  /** No host can be asked. Perhaps the browser trusts only the certificate of the one that the page came from. */
  isAlone = $state.raw(false);
  /** The name of the host that the page came from. */
  #origin = "";
  /** The other hosts of its pool, as far as that pool was shown. */
  #hosts: Host[] = [];
  #heardAt = 0;
  #end: AbortController | null = null;

  constructor() {
    setInterval(() => this.#look(), 250);
  }

  /** Where the API of a pool begins. */
  base(pool = session.pool, address = this.address): string {
    return pool ? `${address}/v1/pools/${pool}` : address;
  }

  /** The same page in the console that the other pool itself has. More can be done there. */
  there(page = router.address): string {
    const host = this.store.hosts.find((host) => host.state === "online") ?? this.store.hosts[0];
    return `https://${host?.api_address}/${inPool("", page)}`;
  }

  start(): void {
    this.stop();
    const pool = session.pool;
    this.#end = new AbortController();
    void this.#nameOrigin();
    void follow(
      {
        addresses: () => this.#addresses(),
        open: (address, signal) => this.open(pool, signal, address, this.store.at),
        tries: (address, isVain) => {
          this.trying = address;
          // A silent pool says nothing about the hosts in between.
          this.isAlone = isVain && !pool;
        },
        hears: (line, address) => {
          this.#heardAt = performance.now();
          this.store.learn(line);
          // A beat can come before the first description of the pool.
          if (!pool && this.store.pool) this.#hosts = this.store.hosts;
          this.address = address;
          this.isLive = true;
          this.isAlone = false;
        },
        needsSecondFactor: () => session.lacksSecondFactor(),
        signedOut: () => void this.#signedOut(pool),
      },
      this.#end.signal,
    );
  }

  stop(): void {
    this.#end?.abort();
    this.#end = null;
    this.store.forget();
    begun.forget();
    this.isLive = false;
  }

  /** The hosts that the page did not come from. */
  get others(): string[] {
    return this.#addresses().slice(1);
  }

  /** The stream of a pool. */
  open(pool: string, signal: AbortSignal, address = this.address, since?: string): Promise<Response> {
    const query = since ? `?since=${encodeURIComponent(since)}` : "";
    return fetch(`${this.base(pool, address)}/v1/stream${query}`, { signal, headers: session.headers(pool), cache: "no-store" });
  }

  /** Ends the sessions in these pools, one after the other. This page forgets them at once, whether the pools answer or not. */
  async signOut(pools: string[]): Promise<void> {
    const requests = pools.map((pool) => [`${this.base(pool)}/v1/session`, { method: "DELETE", headers: session.headers(pool) }] as const);
    for (const pool of pools) session.end("", pool);
    forgetExports();
    for (const request of requests) await fetch(...request).catch(() => undefined);
  }

  /** The name of the host at an address, or else the address. */
  nameOf(address: string): string {
    if (address === location.origin && this.#origin) return this.#origin;
    const host = this.#hosts.find((host) => `https://${host.api_address}` === address);
    return host?.name ?? address.replace("https://", "");
  }

  #look(): void {
    // Monotonic, so that a clock that is set does not count.
    if (performance.now() - this.#heardAt > SILENT_MS) this.isLive = false;
  }

  #addresses(): string[] {
    const others = this.#hosts.filter((host) => host.name !== this.#origin).map((host) => `https://${host.api_address}`);
    return [...new Set([location.origin, ...others])];
  }

  /** The other pool has refused the session, or the host between has: then the one in its own pool is over. */
  async #signedOut(pool: string): Promise<void> {
    const refuses = () => fetch(`${this.address}/v1/session`, { headers: session.headers("") }).then((answer) => answer.status === 401, () => false);
    const isOwn = !pool || (await refuses());
    session.end("You are signed out. Your session has ended, or somebody has ended it.", isOwn ? "" : pool);
  }

  /** The page can have come from a name that is not in the list of hosts. */
  async #nameOrigin(): Promise<void> {
    try {
      const version = (await (await fetch("/v1/version")).json()) as { host?: string };
      this.#origin = version.host ?? "";
    } catch {
      // It is only asked twice then.
    }
  }
}

export const connection = new Connection();
