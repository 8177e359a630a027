// Takes the only file out of a tar file that a host has written, so that people need no program to unpack it.

const BLOCK = 512;
const padded = (bytes: number): number => Math.ceil(bytes / BLOCK) * BLOCK;

/** `null`: the archive has a folder, several files, or a file of 8 GiB or more. */
export async function onlyFile(archive: Blob): Promise<File | null> {
  const text = async (at: number, length: number) => (await archive.slice(at, at + length).text()).replace(/\0.*/s, "");
  const sizeAt = async (header: number) => parseInt(await text(header + 124, 12), 8);
  // GNU's format has a long name in an entry of its own.
  const isLong = (await text(156, 1)) === "L";
  const name = isLong ? await text(BLOCK, await sizeAt(0)) : await text(0, 100);
  const header = isLong ? BLOCK + padded(await sizeAt(0)) : 0;
  const [data, size] = [header + BLOCK, await sizeAt(header)];
  if ((await text(header + 156, 1)) !== "0" || archive.size !== data + padded(size) + 2 * BLOCK) return null;
  return new File([archive.slice(data, data + size)], name.slice(name.lastIndexOf("/") + 1));
}
