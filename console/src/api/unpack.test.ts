import { expect, test } from "vitest";
import { onlyFile } from "./unpack";

const block = (text: string) => text.padEnd(Math.ceil(text.length / 512) * 512, "\0");
const entry = (name: string, kind: string, data: string) =>
  block(name.padEnd(124, "\0") + data.length.toString(8).padEnd(32, "\0") + kind) + block(data);
const tar = (...entries: string[]) => new Blob([...entries, "\0".repeat(1024)]);

test("a single file is unpacked, also with a long name", async () => {
  const name = "n".repeat(200);
  const file = await onlyFile(tar(entry("././@LongLink", "L", `etc/${name}\0`), entry("cut", "0", "words")));
  expect([file?.name, await file?.text()]).toEqual([name, "words"]);
  expect((await onlyFile(tar(entry("empty", "0", ""))))?.size).toBe(0);
});

test("a folder, two files and a cut archive stay packed", async () => {
  const one = entry("a", "0", "x".repeat(600));
  for (const archive of [tar(entry("etc", "5", "")), tar(one, one), tar(one).slice(0, 1000)]) expect(await onlyFile(archive)).toBeNull();
});
