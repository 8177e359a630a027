import { expect, test } from "vitest";
import { lines } from "./lines";

test("lines are whole however the network cuts them, and the last one is left out if it was cut off", async () => {
  const text = '{"line":"beat","time":"ä"}\n{"line":"beat","time":"b"}\n{"line":"be';
  const bytes = new TextEncoder().encode(text);
  for (const size of [1, 7, 1000]) {
    const body = new ReadableStream<Uint8Array>({
      start(stream) {
        for (let at = 0; at < bytes.length; at += size) stream.enqueue(bytes.slice(at, at + size));
        stream.close();
      },
    });
    const times = [];
    for await (const line of lines(body)) if (line.line === "beat") times.push(line.time);
    expect(times).toEqual(["ä", "b"]);
  }
});

test("a long line in many pieces takes no longer than its length", { timeout: 5_000 }, async () => {
  const piece = new TextEncoder().encode("x".repeat(100));
  let left = 50_000;
  const body = new ReadableStream<Uint8Array>({
    start: (stream) => stream.enqueue(new TextEncoder().encode('{"line":"beat","time":"')),
    // One piece at a time: with all of them in its queue, the stream itself would take seconds.
    pull(stream) {
      if (left-- > 0) return stream.enqueue(piece);
      stream.enqueue(new TextEncoder().encode('"}\n'));
      stream.close();
    },
  });
  const lengths = [];
  for await (const line of lines(body)) if (line.line === "beat") lengths.push(line.time.length);
  expect(lengths).toEqual([5_000_000]);
});
