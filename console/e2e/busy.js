// Measures the console of a busy pool, and looks for obstacles on each page: node busy.js ADDRESS SECRET VM
import { findingsOnAllPages } from "./axe.js";
import { accept, newProfile, open } from "./browser.js";

/** A LAN of 50 Mbit/s. */
const LAN = { offline: false, latency: 1, downloadThroughput: 50e6 / 8, uploadThroughput: 50e6 / 8 };
/** The processor is this many times slower. */
const SLOWER = 4;
const LOADS = 5;
/** Each one causes two events. */
const USERS = 100;

const [address, secret, vm] = process.argv.slice(2);
const { browser, context, page } = await open(address);
await accept(page, address, secret);
const kept = await page.evaluate(() => ({ ...sessionStorage }));
const { token } = JSON.parse(kept["evenkeel.sessions"])[""];

/** Runs in the page. Returns when a page of the console shows this text, in milliseconds since 1970. */
function seen(text) {
  return new Promise((resolve) => {
    const look = () => {
      if (!document.querySelector("main:has(h1)")?.textContent.includes(text)) return;
      observer.disconnect();
      // The next frame shows the text. The time that the page needs after that frame is not measured.
      requestAnimationFrame(() => scheduler.postTask(() => resolve(Date.now()), { priority: "user-blocking" }));
    };
    const observer = new MutationObserver(look);
    observer.observe(document, { childList: true, characterData: true, subtree: true });
    look();
  });
}

/** Milliseconds from a request until the overview shows the event that it causes. */
async function eventMs(method, user, does, data) {
  const shown = page.evaluate(seen, `${user} ${does}`);
  const asked = Date.now();
  // Requests of pages are passed on, if another host is pool master.
  const answer = await context.request.fetch(`${address}/v1/users/${user}`, { method, data, headers: { authorization: `Bearer ${token}`, origin: address } });
  if (!answer.ok()) throw new Error(await answer.text());
  return (await shown) - asked;
}

/** Loads the console in a new profile for a person who is signed in. The browser runs already: its own start is not a part of the load. */
async function firstLoad(slower) {
  const context = await newProfile(browser);
  const page = await context.newPage();
  const asked = [];
  page.on("request", (request) => request.url().includes("/v1/stream") && asked.push(Date.now()));
  const devtools = await context.newCDPSession(page);
  await devtools.send("Network.enable");
  await devtools.send("Network.emulateNetworkConditions", LAN);
  await devtools.send("Emulation.setCPUThrottlingRate", { rate: slower });
  await page.addInitScript((kept) => Object.entries(kept).forEach(([name, value]) => sessionStorage.setItem(name, value)), kept);
  await page.goto(address, { waitUntil: "commit" });
  const paintedAt = await page.evaluate(seen, "");
  const { begun, bytes, text, program } = await page.evaluate(async () => {
    await document.fonts.ready;
    const loaded = [...performance.getEntriesByType("navigation"), ...performance.getEntriesByType("resource")];
    const files = loaded.filter((one) => !new URL(one.name).pathname.startsWith("/v1/"));
    return {
      begun: performance.timeOrigin,
      bytes: files.reduce((sum, file) => sum + file.encodedBodySize, 0),
      text: performance.getEntriesByName("first-contentful-paint")[0]?.startTime,
      program: Math.max(...files.filter((one) => one.name.endsWith(".js")).map((one) => one.responseEnd)),
    };
  });
  await context.close();
  // Says which step is slow. A page that asks for the stream twice has given up the first answer.
  const steps = { text, program, asked: asked.map((at) => at - begun), overview: paintedAt - begun };
  console.error(`milliseconds of a first load at 1/${slower} of the processor's speed: ${JSON.stringify(steps, (_, value) => (typeof value === "number" ? Math.round(value) : value))}`);
  return { paintMs: paintedAt - begun, kb: bytes / 1024 };
}

/** The value that this part of all values does not exceed. */
function quantile(values, part) {
  return values.toSorted((a, b) => a - b)[Math.floor(values.length * part)];
}

const events = [];
for (let number = 0; number < USERS; number++) {
  const user = `guest-${number}`;
  events.push(await eventMs("PUT", user, "can use the pool", { roles: [{ role: "viewer" }] }));
  events.push(await eventMs("DELETE", user, "can no longer use the pool"));
}
const found = await findingsOnAllPages(page, address, vm);
for (const finding of found) console.error(finding);
await context.close();

const loads = [];
for (let load = 0; load < LOADS; load++) loads.push(await firstLoad(SLOWER));
// For comparison only: it says whether the page is slow, or this machine.
await firstLoad(1);
await browser.close();

console.log(
  JSON.stringify({
    first_load_gzip_kb: Math.round(Math.max(...loads.map((load) => load.kb))),
    first_paint_ms: Math.round(quantile(loads.map((load) => load.paintMs), 0.5)),
    event_seen_p99_ms: Math.round(quantile(events, 0.99)),
    axe_findings: found.length,
  }),
);
