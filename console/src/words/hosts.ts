// Turns the history, the drives and the warnings of a host into charts and short lines.
import type { Drive, Host, HostHistory } from "../api/types";
import { count, size } from "./amounts";

type Values = (number | null)[];
interface HostChart {
  title: string;
  unit: string;
  time: number[];
  lines: [string, Values][];
  now: number | null;
}

/** The worst health comes first. */
export const HEALTH_MARKS = { failing: "bad", warning: "part", unknown: "off", asleep: "off", good: "good" } as const;
const BYTES_PER_MBIT = 125_000;

/** `memoryMib` is zero if the host is silent. */
export function chartsOf(history: HostHistory, memoryMib: number): HostChart[] {
  const begins = Date.parse(history.begins) / 1000;
  const time = history.processor_permille.map((_, step) => begins + step * history.step_s);
  const chart = (title: string, unit: string, divisor: number, lists: Record<string, Values>): HostChart => {
    const lines = Object.entries(lists).map(([name, values]): [string, Values] => [
      name,
      values.map((value) => (value === null ? null : value / divisor)),
    ]);
    return { title, unit, time, lines, now: lines[0]?.[1].at(-1) ?? null };
  };
  return [
    chart("Processor", "% of all", 10, { busy: history.processor_permille }),
    chart("Memory", memoryMib ? `GiB used of ${size(memoryMib * 1024 ** 2)}` : "GiB used", 1024, { used: history.memory_mib }),
    ...Object.entries(history.storage_permille).map(([name, used]) => chart(`Storage ${name}`, "% used", 10, { used })),
    ...Object.entries(history.sent_bytes_per_s).map(([name, sent]) =>
      chart(`Link ${name}`, "Mbit/s", BYTES_PER_MBIT, { sent, received: history.received_bytes_per_s[name] ?? [] }),
    ),
  ];
}

/** All drives of a host in one line, such as `1 failing, 2 good`, with the worst health. */
export function drivesInShort(drives: Host["drives"]): { health: Drive["health"]; text: string } {
  return healthInShort(drives?.found ?? []);
}

export function healthInShort(all: { health: Drive["health"] }[]): { health: Drive["health"]; text: string } {
  const having = (health: string) => all.filter((one) => one.health === health).length;
  const present = (Object.keys(HEALTH_MARKS) as Drive["health"][]).filter(having);
  const parts = present.map((health) => (health === "warning" ? count(having(health), health) : `${having(health)} ${health}`));
  return { health: present[0] ?? "unknown", text: parts.join(", ") || "health unknown" };
}

export const SUPPLIES = {
  unwatched: { mark: "off", text: "no UPS is watched" },
  mains: { mark: "good", text: "on mains" },
  battery: { mark: HEALTH_MARKS.warning, text: "on battery" },
  "low-battery": { mark: "bad", text: "battery low" },
  unknown: { mark: "off", text: "unknown" },
} as const;

/** The first statement of a warning. A short prefix such as `SNMP:` is no statement. */
export function headline(warning: string): string {
  return /^.{12,}?(?=[:.,;] )/.exec(warning)?.[0] ?? warning;
}
