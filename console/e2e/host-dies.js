// The host that serves the page dies, and then the last host falls silent: node host-dies.js ADDRESS SECRET VM
// The VM runs on h1 at Level 3.
import assert from "node:assert/strict";
import { findingsInState } from "./axe.js";
import { accept, open } from "./browser.js";
import { done, lab, within } from "./lab.js";

const [address, secret, vm] = process.argv.slice(2);

const { browser, page, complaints } = await open(address);
await accept(page, address, secret);

// The forecast says what will happen to the VM.
await page.getByRole("button", { name: /Host h1/ }).click();
// On a busy machine the standby can be lost for a moment. Then the VM would restart.
await page.locator("dl", { hasText: new RegExp(`Continues\\s*${vm}`) }).waitFor(within(60));
await page.getByRole("link", { name: vm, exact: true }).first().click();
await page.getByText("Running on h1").waitFor();

let start = Date.now();
await lab("kill h1");
await page.getByText("h2 answers instead").waitFor(within(5));
console.log(`another host answers after ${Date.now() - start} ms`);
await page.getByText("Running on h2").waitFor(within(15));
console.log(`the page says that the VM continues on the other host after ${Date.now() - start} ms`);
await page.getByText("Less protected than promised").waitFor(within(10));

// The alert names the host, and leads to it.
const alert = page.getByRole("listitem").filter({ has: page.getByText("h1 is down", { exact: true }) });
await alert.getByRole("link", { name: "Look at h1" }).waitFor(within(20));
assert.deepEqual(await findingsInState(page, "a host is down"), []);

// Nobody is left who could answer.
start = Date.now();
await lab("freeze h2");
await page.getByText(/As of/).waitFor(within(4));
console.log(`the page says that it is old after ${Date.now() - start} ms`);
assert.ok(await page.getByRole("button", { name: "Power" }).isDisabled(), "nothing can be done without a connection");
assert.deepEqual(await findingsInState(page, "no connection"), []);
await lab("thaw h2");
await page.getByText("Live").waitFor(within(10));

const unexpected = complaints.filter((text) => !/Failed to load resource|ERR_/.test(text));
assert.deepEqual(unexpected, [], "the browser complains about something else than lost connections");
await browser.close();
done();
