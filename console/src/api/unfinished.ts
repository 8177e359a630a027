// Remembers which host gets a disk image, and under which name. So the upload continues after the page was loaded again.
import type { ImageHome } from "./types";

export type Unfinished = ImageHome & { id: string; configuration: string };

/** A page can't see more of a file before it reads all of it. */
const keyOf = (file: File) => `evenkeel.image.${file.size}.${file.lastModified}.${file.name}`;

export function unfinishedOf(file: File): Unfinished | null {
  return JSON.parse(sessionStorage.getItem(keyOf(file)) ?? "null") as Unfinished | null;
}

export function keepUnfinished(file: File, place: Unfinished): void {
  sessionStorage.setItem(keyOf(file), JSON.stringify(place));
}

/** The image is the disk of a VM now, or useless. The next upload of this file is a new one. */
export function forgetUnfinished(file: File): void {
  sessionStorage.removeItem(keyOf(file));
}
