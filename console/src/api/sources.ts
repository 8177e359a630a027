// The form for the copies from another pool, and the request that it becomes.
import { choiceOf, choiceText, entries } from "../words/copies";
import { addresses } from "./addresses";
import type { Sites, SourceSettings } from "./types";

const BYTES_OF_MBIT = 125_000;
const USUAL = { every_s: 300, keep_last: 3, keep_hourly: 24, keep_daily: 7, keep_weekly: 0, keep_monthly: 0 };
export const KEPT = [
  ["keep_last", "Newest"],
  ["keep_hourly", "Hourly"],
  ["keep_daily", "Daily"],
  ["keep_weekly", "Weekly"],
  ["keep_monthly", "Monthly"],
] as const;

type Source = Sites["sources"][number];
interface Fields extends Record<"name" | "addresses" | "token" | "vms" | "networks" | "backups", string> {
  minutes: number;
  mbit: number | null;
  keep: Record<(typeof KEPT)[number][0], number>;
}

export function fieldsOf(old?: Source): Fields {
  const { every_s, keep_last, keep_hourly, keep_daily, keep_weekly, keep_monthly } = old ?? USUAL;
  return {
    name: old?.name ?? "",
    addresses: old?.addresses.join(" ") ?? "",
    token: "",
    vms: choiceText(old?.choice),
    minutes: every_s / 60,
    mbit: old?.limit_bytes_per_s ? old.limit_bytes_per_s / BYTES_OF_MBIT : null,
    networks: Object.entries(old?.networks ?? {})
      .map((pair) => pair.join("="))
      .join(" "),
    backups: old?.from_backups ?? "",
    keep: { keep_last, keep_hourly, keep_daily, keep_weekly, keep_monthly },
  };
}

/** Unchanged texts are left out, because the other site must answer for them. */
export function settingsOf(fields: Fields, old?: Source): SourceSettings {
  const isNew = (field: keyof Fields): boolean => fields[field] !== fieldsOf(old)[field];
  const pairs = entries(fields.networks).map((pair): [string, string] => [pair.replace(/=.*/, ""), pair.replace(/^.*?=/, "")]);
  // A name that is mapped to itself loses its mapping.
  const ended = Object.keys(old?.networks ?? {}).map((there): [string, string] => [there, there]);
  return {
    addresses: isNew("addresses") ? addresses(fields.addresses) : [],
    token: fields.token.trim() || null,
    choice: isNew("vms") ? choiceOf(fields.vms) : null,
    every_s: Math.round(fields.minutes * 60),
    limit_bytes_per_s: Math.round((fields.mbit ?? 0) * BYTES_OF_MBIT),
    networks: isNew("networks") ? Object.fromEntries([...ended, ...pairs]) : {},
    from_backups: isNew("backups") ? fields.backups : null,
    ...fields.keep,
  };
}
