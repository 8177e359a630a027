// Which alerts people see: those that name a cause, and not what follows from it.
import type { Alert } from "../api/types";

type Linked = Pick<Alert, "id" | "object" | "consequence_of">;

/** With an `object`, only the causes of its alerts. A consequence stands for a cause that this person may not see. */
export function causes<T extends Linked>(alerts: readonly T[], object: string | null = null): T[] {
  const byId = new Map(alerts.map((alert) => [alert.id, alert]));
  const causeOf = (alert: T) => (alert.consequence_of && byId.get(alert.consequence_of)) || alert;
  const shown = new Set(alerts.filter((alert) => object === null || alert.object === object).map(causeOf));
  return alerts.filter((alert) => shown.has(alert));
}

/** What the message adds to the title, with which it can begin. */
export function afterTitle({ title, message }: Pick<Alert, "title" | "message">): string {
  if (!title) return "";
  return message.startsWith(title) ? message.slice(title.length).replace(/^[. ]+/, "") : message;
}
