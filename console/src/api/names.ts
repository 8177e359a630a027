// How requests name objects, and what objects can be called.
import type { Vm } from "./types";

/** By its UUID, since another VM could get the name before the request arrives. */
export function pathOf(vm: Pick<Vm, "uuid">): { params: { path: { vm: string } } } {
  return { params: { path: { vm: `uuid=${vm.uuid}` } } };
}

/** The pool's rule for names of objects. The page tells it before somebody has sent a file for an hour. */
export const NAME_RULE = "A name has 1 to 63 letters from A to Z, digits, dots, dashes and underscores. It begins with a letter or a digit. Other words fit into a note.";

export function isName(text: string): boolean {
  return /^[a-z0-9][a-z0-9._-]{0,62}$/i.test(text.trim());
}

/** The path of a request about a user, a receiver or a monitoring system. */
export function named(name: string): { params: { path: { name: string } } } {
  return { params: { path: { name } } };
}
