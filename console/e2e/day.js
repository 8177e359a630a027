// Measures a page that stays open for hours of a busy pool's traffic: node day.js RECORDING FROM HOURS
// RECORDING has the lines that `GET /v1/stream` has told in some seconds. The growth of memory counts from the end of the hour FROM.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { open, signIn } from "./browser.js";
import { pages } from "./pages.js";
import { Playback } from "./playback.js";
import { Traffic } from "./traffic.js";

/** In seconds. */
const HOUR = 3_600;
/** Seconds of the pool's time that pass between two frames of the page. With more of them, the page would be busy all the time and show nothing. */
const AT_ONCE = 20;
/** The page's memory is printed at this interval, in hours. */
const NOTED_EVERY = 4;
/** How long each page is looked at for its longest task. */
const LOOKED_AT_MS = 3_000;

const [recording, from, hours] = process.argv.slice(2);
const traffic = new Traffic(readFileSync(recording, "utf8"));
const playback = new Playback(traffic);
const address = await playback.start();
const { browser, page, complaints } = await open(address);
await signIn(page, "anna");
const devtools = await page.context().newCDPSession(page);

/** The pages that show the stream. The memory is compared on the last one. */
const { vms, vm, hosts, events, jobs, overview } = pages(traffic.vm);
const shown = [vms, vm, hosts, events, jobs, overview];

/** Spends an hour of the pool's time, and looks at each page for the same part of it. */
async function passHour() {
  for (const path of shown) {
    await page.goto(`${address}/${path}`);
    for (let second = 0; second < HOUR / shown.length; second += AT_ONCE) {
      playback.pass(AT_ONCE);
      await page.evaluate(() => new Promise((drawn) => requestAnimationFrame(() => setTimeout(drawn))));
    }
  }
}

/** What the page keeps. Traffic goes on meanwhile, so the least of some looks is true. */
async function memoryBytes() {
  let least = Infinity;
  for (let look = 0; look < 5; look++) {
    await page.waitForTimeout(500);
    await page.requestGC();
    const { usedSize, embedderHeapUsedSize, backingStorageSize } = await devtools.send("Runtime.getHeapUsage");
    least = Math.min(least, usedSize + embedderHeapUsedSize + backingStorageSize);
  }
  return least;
}

/** While all figures and all VMs change each second, and somebody goes from page to page. */
async function longestTaskMs() {
  await browser.startTracing(page, { categories: ["-*", "disabled-by-default-devtools.timeline"] });
  for (const path of shown) {
    await page.goto(`${address}/${path}`);
    await page.waitForTimeout(LOOKED_AT_MS);
  }
  const { traceEvents } = JSON.parse(String(await browser.stopTracing()));
  const thread = ({ pid, tid }) => `${pid} ${tid}`;
  const main = new Set(traceEvents.filter((one) => one.name === "thread_name" && one.args.name === "CrRendererMain").map(thread));
  // Only a task of the phase X has a duration. The trace can end during another one.
  const tasks = traceEvents.filter((one) => one.name === "RunTask" && one.ph === "X" && main.has(thread(one)));
  assert(tasks.length > 0, "the browser has recorded no tasks");
  // The time on a processor: other programs on this machine must not count.
  return tasks.reduce((longest, { dur, tdur }) => Math.max(longest, tdur ?? dur), 0) / 1_000;
}

for (let hour = 1; hour <= Number(from); hour++) await passHour();
const before = await memoryBytes();
const sizes = [before];
for (let hour = Number(from) + 1; hour <= Number(hours); hour++) {
  await passHour();
  if (hour % NOTED_EVERY === 0 || hour === Number(hours)) sizes.push(await memoryBytes());
}
// A leak grows all day. The code that the browser compiles grows only at first.
console.error(`megabytes after hour ${from}, and every ${NOTED_EVERY} hours: ${sizes.map((bytes) => (bytes / 1e6).toFixed(1)).join(" ")}`);
const growth = (sizes.at(-1) / before - 1) * 100;
const longest = await longestTaskMs();

for (const complaint of complaints) console.error(complaint);
console.log(JSON.stringify({ longest_task_ms: Math.round(longest), memory_growth_percent: Number(growth.toFixed(1)) }));
await browser.close();
playback.stop();
