// The sections of the manual, as its build lists them.

export interface Section {
  /** Its address on a host. */
  id: string;
  page: string;
  heading: string;
  text: string;
}

export async function sections(): Promise<Section[]> {
  const answer = await fetch("/manual/sections.json");
  if (!answer.ok) throw new Error("the host has no manual");
  return (await answer.json()) as Section[];
}

export const titleOf = ({ page, heading }: Section): string => (page === heading ? page : `${page}: ${heading}`);
