// Everything that the page knows of the pool. Only the stream writes to it.
import type { Alert, Event, Figures, Host, Job, Line, PoolObject, Vm } from "../api/types";
import { byText, sortedByName } from "../words/order";
import { Samples } from "./samples";

/** Older ones are asked for on the page of events. */
const EVENTS_KEPT = 500;
/** How often the page is drawn again at most. */
const SHOWN_EVERY_MS = 100;

interface Kinds {
  pool: PoolObject;
  host: Host;
  vm: Vm;
  alert: Alert;
  job: Job;
}
type Kind = keyof Kinds;
type Known = { [K in Kind]: Map<string | number, Kinds[K]> };

const nothing = (): Known => ({ pool: new Map(), host: new Map(), vm: new Map(), alert: new Map(), job: new Map() });
const SEVERITIES = ["critical", "warning", "info"];

export class Store {
  pool = $state.raw<PoolObject | null>(null);
  hosts = $state.raw<Host[]>([]);
  vms = $state.raw<Vm[]>([]);
  alerts = $state.raw<Alert[]>([]);
  jobs = $state.raw<Job[]>([]);
  /** The newest one comes first. */
  events = $state.raw<Event[]>([]);
  figures = $state.raw<Map<string, Figures>>(new Map());
  /** The pool's clock when it was last heard, in milliseconds since 1970. */
  time = $state.raw(0);
  /** Where the stream continues after a break. */
  at: string | undefined;

  readonly samples = new Map<string, Samples>();
  #known = nothing();
  #news: Event[] = [];
  #changed = new Set<Kind | "event">();
  #timer: ReturnType<typeof setTimeout> | undefined;

  learn(line: Line): void {
    if ("at" in line) this.at = line.at;
    if ("time" in line) this.time = Date.parse(line.time);
    switch (line.line) {
      case "whole":
        this.#known = nothing();
        // Events stay: after a break, the line has only those that are new.
        for (const { kind, object } of line.objects) this.#put(kind, object);
        for (const event of line.events) this.#hear(event);
        this.#changed = new Set(["pool", "host", "vm", "alert", "job", "event"]);
        this.#show();
        return;
      case "change":
        this.#put(line.kind, line.object);
        break;
      case "gone":
        // A newer pool can name kinds of objects that this page does not know.
        if (!(line.id.kind in this.#known)) return;
        this.#known[line.id.kind].delete(line.id.id);
        this.#changed.add(line.id.kind);
        break;
      case "event":
        this.#hear(line.event);
        break;
      case "figures":
        this.#count(line.vms);
        return;
      default:
        return;
    }
    this.#timer ??= setTimeout(() => this.#show(), SHOWN_EVERY_MS);
  }

  /** Forgets everything, for another person or another pool. */
  forget(): void {
    clearTimeout(this.#timer);
    this.#known = nothing();
    this.#news = [];
    this.samples.clear();
    this.figures = new Map();
    this.at = undefined;
    this.#changed = new Set(["pool", "host", "vm", "alert", "job", "event"]);
    this.#show();
  }

  #put<K extends Kind>(kind: K, object: Kinds[K]): void {
    // A newer pool can name kinds of objects that this page does not know.
    if (!(kind in this.#known)) return;
    this.#known[kind].set(id(kind, object), object);
    this.#changed.add(kind);
  }

  #hear(event: Event): void {
    // After a break, the stream repeats events that it may have told already.
    if (event.number <= (this.#news.at(-1)?.number ?? 0)) return;
    this.#news.push(event);
    this.#changed.add("event");
  }

  #count(figures: Figures[]): void {
    for (const one of figures) {
      // Its figures are zeros, which nobody has measured.
      const power = this.#known.vm.get(one.vm)?.power;
      if (power === "off" || power === "unknown") continue;
      let samples = this.samples.get(one.vm);
      if (!samples) this.samples.set(one.vm, (samples = new Samples()));
      samples.add(this.time, one);
    }
    this.figures = new Map(figures.map((one) => [one.vm, one]));
  }

  #show(): void {
    this.#timer = undefined;
    const known = this.#known;
    const changed = this.#changed;
    this.#changed = new Set();
    if (changed.has("pool")) this.pool = known.pool.values().next().value ?? null;
    if (changed.has("host")) this.hosts = sortedByName(known.host.values());
    if (changed.has("vm")) {
      this.vms = sortedByName(known.vm.values());
      for (const vm of this.samples.keys()) if (!known.vm.has(vm)) this.samples.delete(vm);
    }
    if (changed.has("alert")) this.alerts = [...known.alert.values()].sort(worstFirst);
    if (changed.has("job")) this.jobs = [...known.job.values()].sort((a, b) => b.number - a.number);
    if (changed.has("event")) {
      this.#news.splice(0, this.#news.length - EVENTS_KEPT);
      this.events = this.#news.toReversed();
    }
  }
}

function worstFirst(a: Alert, b: Alert): number {
  return SEVERITIES.indexOf(a.severity) - SEVERITIES.indexOf(b.severity) || byText(a.since, b.since);
}

function id(kind: Kind, object: Kinds[Kind]): string | number {
  if (kind === "job") return (object as Job).number;
  if (kind === "host" || kind === "alert") return (object as Host | Alert).id;
  return (object as PoolObject | Vm).uuid;
}
