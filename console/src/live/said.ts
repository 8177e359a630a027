// Messages of the pool as the page shows them.
import { sentence } from "../words/amounts";
import { connection } from "./connection.svelte";

/** A whole sentence. If it begins with the name of a host or a VM, that name keeps its spelling. */
export function said(message: string): string {
  const { hosts, vms } = connection.store;
  return sentence(message, [...hosts, ...vms].map(({ name }) => name));
}
