// The order of names in lists. `Intl.Collator` is not used, because its start would delay the first page.

/** Enough for each number of 64 bits. */
const DIGITS = 20;

/** By code points. That is the right order for texts that programs have made, such as times. */
export function byText(a: string, b: string): number {
  return a < b ? -1 : Number(a > b);
}

/** Sorted as people expect: `web2` comes before `Web10`, and `Ärzte` before `Büro`. */
export function sortedByName<T extends { name: string }>(objects: Iterable<T>): T[] {
  const keyed = [...objects].map((object) => ({ object, key: key(object.name) }));
  return keyed.sort((a, b) => byText(a.key, b.key) || byText(a.object.name, b.object.name)).map(({ object }) => object);
}

function key(name: string): string {
  const withoutAccents = name.normalize("NFD").replace(/[\u0300-\u036f]/g, "");
  return withoutAccents.toLowerCase().replace(/\d+/g, (number) => number.padStart(DIGITS, "0"));
}
