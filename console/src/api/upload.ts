// Sends files to the pool, with progress. After a broken connection, it continues where it stopped.
import { blake3 } from "@noble/hashes/blake3.js";
import { bytesToHex } from "@noble/hashes/utils.js";
import { connection } from "../live/connection.svelte";
import { session } from "../session.svelte";
import { share } from "../words/amounts";
import { api, ask, Refusal, unreachable } from "./client";
import { faultOfCompany } from "./exported";
import { forgetUnfinished, keepUnfinished, unfinishedOf, type Unfinished } from "./unfinished";
import { Sending } from "./sending";
import type { ApiError, Image, LibraryFile, Upload } from "./types";

/** Is told the part that is done, from 0 to 1, and what is being done, as a sentence without its full stop. */
export type Progress = (part: number, what: string) => void;

/** How often the pool is asked whether an image is converted, and how often in a row it may fail to answer. */
const LOOK_EVERY_MS = 1_000;
const SILENCES_MAX = 120;

/** Before an upload is tried again, and how long the pool may then take to say how much has arrived. */
const PAUSE_MS = 3_000;
const ANSWER_MS = 10_000;
/** A request that makes no progress for this long is given up; sooner if the page follows another host already. */
const STALLED_MS = 30_000;
const LEFT_MS = 3_000;

/** Read at once. More would hold up the page. */
const READ_BYTES = 1024 ** 2;
/** Reading a large file takes minutes. */
const hashes = new WeakMap<File, string>();

/** A request that takes a file, and the question how much of it has arrived. */
interface Target {
  path: string;
  query: Record<string, string>;
  question: (until: AbortSignal) => Promise<Upload>;
}

/** The file of the library with this content. It is sent only if the pool does not have it. */
export async function toLibrary(file: File, progress: Progress, signal: AbortSignal): Promise<LibraryFile> {
  const hash = await hashOf(file, (part) => progress(part, "Reading the file"), signal);
  const question = (until: AbortSignal) => ask(api().GET("/v1/library/{hash}/upload", { params: { path: { hash } }, signal: until }));
  await send(file, { path: `/v1/library/${hash}`, query: { name: file.name }, question }, progress, signal);
  return { name: file.name, blake3: hash, size_bytes: file.size };
}

type Disk = Image & { state: "ready" };

/** The disk images of a new VM, converted on the host that it will run on. Without a `host`, the pool chooses one for all of them. */
export async function toDisks(files: readonly File[], host: string, progress: Progress, signal: AbortSignal, configuration = ""): Promise<Disk[]> {
  const disks: Disk[] = [];
  for (const [place, file] of files.entries()) {
    const tell: Progress = (part, what) => progress(part, files.length > 1 ? `Disk image ${place + 1} of ${files.length}. ${what}` : what);
    const disk = await toDisk(file, disks[0]?.host ?? host, tell, signal, configuration);
    // The host has found an exported VM in the file, although its name does not say so.
    if (disk.vm && files.length > 1) throw new Refusal(faultOfCompany(file));
    disks.push(disk);
  }
  return disks;
}

async function toDisk(file: File, wanted: string, progress: Progress, signal: AbortSignal, configuration: string): Promise<Disk> {
  const place = await placeFor(file, wanted, configuration);
  const { id, host } = place;
  const question = (until: AbortSignal) => ask(api().GET("/v1/images/{id}/upload", { params: { path: { id }, query: { host } }, signal: until }));
  const query = { host, ...(place.takes_names ? { name: file.name } : {}), ...(configuration && { configuration }) };
  await send(file, { path: `/v1/images/${id}`, query, question }, progress, signal);
  const image = await converted(place, progress, signal);
  if (image.state === "failed") {
    forgetUnfinished(file);
    throw new Refusal(image.error);
  }
  return image;
}

/** The host on which the upload of this file can continue. Empty: there is none. */
export function hostOfUnfinished(file: File | undefined): string {
  const known = file && unfinishedOf(file);
  return connection.store.hosts.find((host) => host.name === known?.host && host.state !== "dead")?.name ?? "";
}

/** Where this image is being sent to already, or else where it belongs: on the host `wanted`, or on one that the pool chooses. */
async function placeFor(file: File, wanted: string, configuration: string): Promise<Unfinished> {
  const known = unfinishedOf(file);
  if (known?.configuration === configuration && (!wanted || known.host === wanted) && hostOfUnfinished(file)) return known;
  const place = { ...(await ask(api().GET("/v1/images/home", { params: { query: { host: wanted } } }))), id: crypto.randomUUID(), configuration };
  keepUnfinished(file, place);
  return place;
}

async function converted({ id, host }: Unfinished, progress: Progress, signal: AbortSignal): Promise<Image & { state: "ready" | "failed" }> {
  let silences = 0;
  for (;;) {
    signal.throwIfAborted();
    try {
      const image = await ask(api().GET("/v1/images/{id}", { params: { path: { id }, query: { host } } }));
      if (image.state === "ready" || image.state === "failed") return image;
      if (image.state === "converting") progress(share(image.done_bytes, image.total_bytes), "Converting the image");
      silences = 0;
    } catch (error) {
      // The form asks for the password, and then comes back here.
      const isSignedOut = error instanceof Refusal && error.error.error === "unauthorized";
      // Otherwise the pool may be choosing another master. The conversion continues meanwhile.
      if (isSignedOut || ++silences > SILENCES_MAX) throw error;
    }
    await pause(LOOK_EVERY_MS, signal);
  }
}

async function send(file: File, { path, query, question }: Target, progress: Progress, signal: AbortSignal): Promise<void> {
  const sending = new Sending();
  let part = 0;
  for (;;) {
    signal.throwIfAborted();
    const { step } = sending;
    if (step.do === "end") return;
    if (step.do === "fail") throw new Refusal(step.error);
    try {
      if (step.do === "ask") {
        if (step.isAgain) {
          progress(part, "The connection broke. Trying again");
          await pause(PAUSE_MS, signal);
        }
        sending.learn(await question(AbortSignal.any([signal, AbortSignal.timeout(ANSWER_MS)])));
      } else {
        const { offset } = step;
        // Otherwise a file that has changed would look like a broken connection.
        await read(file, offset, offset + 1);
        const parameters = new URLSearchParams({ ...query, ...(offset ? { offset: String(offset) } : {}) });
        const tell = (sent: number) => progress((part = share(offset + sent, file.size)), "Sending the file");
        await put(`${path}?${parameters}`, file.slice(offset), tell, signal);
        sending.end();
      }
    } catch (error) {
      if (!(error instanceof Refusal)) throw error;
      sending.fail(error.error);
    }
  }
}

/** `fetch` does not tell how much has been sent. */
function put(path: string, content: Blob, progress: (sent: number) => void, signal: AbortSignal): Promise<void> {
  return new Promise((done, fail) => {
    const request = new XMLHttpRequest();
    const { address } = connection;
    let movedAt = performance.now();
    // When a host dies, browsers wait for minutes.
    const watch = setInterval(() => {
      const patience = connection.address === address ? STALLED_MS : LEFT_MS;
      if (signal.aborted || performance.now() - movedAt > patience) request.abort();
    }, 250);
    request.open("PUT", address + path);
    request.responseType = "json";
    request.setRequestHeader("authorization", `Bearer ${session.token}`);
    request.upload.onprogress = (event) => {
      movedAt = performance.now();
      progress(event.loaded);
    };
    request.onloadend = () => {
      clearInterval(watch);
      const answer = request.response as ApiError | null;
      if (request.status === 200) done();
      else if (answer) fail(new Refusal(answer));
      else fail(unreachable(`the connection to ${connection.nameOf(address)} broke during the upload`, "try it again: the upload continues where it stopped"));
    };
    request.send(content);
  });
}

async function hashOf(file: File, progress: (part: number) => void, signal: AbortSignal): Promise<string> {
  const known = hashes.get(file);
  if (known) return known;
  const hash = blake3.create();
  for (let done = 0; done < file.size; done += READ_BYTES) {
    signal.throwIfAborted();
    progress(share(done, file.size));
    hash.update(new Uint8Array(await read(file, done, done + READ_BYTES)));
  }
  const found = bytesToHex(hash.digest());
  hashes.set(file, found);
  return found;
}

async function read(file: File, from: number, to: number): Promise<ArrayBuffer> {
  try {
    return await file.slice(from, to).arrayBuffer();
  } catch {
    throw new Refusal({ error: "invalid", message: `the browser can't read ${file.name}`, hint: "choose the file again. It may have been changed or moved" });
  }
}

/** Ends early if the person cancels. */
function pause(ms: number, signal: AbortSignal): Promise<void> {
  return new Promise((wake) => {
    setTimeout(wake, ms);
    signal.addEventListener("abort", () => wake(), { once: true });
  });
}
