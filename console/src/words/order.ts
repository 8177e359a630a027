// The order of names in lists.

const collator = new Intl.Collator("en", { numeric: true });

/** By code points. That is the right order for texts that programs have made, such as times. */
export function byText(a: string, b: string): number {
  return a < b ? -1 : Number(a > b);
}

/** As people expect: `web2` comes before `Web10`, and `Ärzte` before `Büro`. */
export function byName(a: string, b: string): number {
  return collator.compare(a, b) || byText(a, b);
}

export function sortedByName<T extends { name: string }>(objects: Iterable<T>): T[] {
  return [...objects].sort((a, b) => byName(a.name, b.name));
}
