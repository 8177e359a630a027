// Checks the charts, drives and warnings of hosts: node hosts.js ADDRESS SECRET
// h1 has no smartctl. h2 has a good drive, a failing one, and errors of its memory.
import assert from "node:assert/strict";
import { findingsInState } from "./axe.js";
import { accept, open } from "./browser.js";
import { done, within } from "./lab.js";

const [address, secret] = process.argv.slice(2);
const { browser, page } = await open(address);
await accept(page, address, secret);

console.log("a failing drive is an alert, and is named on the page of the hosts");
await page
  .getByText(/drive \/dev\/made-up-b .*reports a fault/)
  .first()
  .waitFor(within(30));
await page.goto(`${address}/#/hosts`);
await page.getByText("1 failing, 1 good").waitFor(within(30));
await page.getByText("apt install smartmontools").waitFor(within(30));
await page.getByRole("button", { name: "h2", exact: true }).click();
const failing = page.getByRole("row", { name: "/dev/made-up-b" });
await failing.getByText("its own health check fails").waitFor();

console.log("errors of the memory are shown, and a host without a UPS is not called powered");
await page.getByRole("row", { name: "mc0" }).getByText("12 corrected").waitFor(within(30));
assert.equal(await page.getByText("no UPS is watched").count(), 2);

console.log("each chart has a figure");
for (const title of ["Processor", "Memory", "Storage", "Link"]) {
  const chart = page.locator("figure", { hasText: title }).first();
  await chart.locator("output", { hasText: /\d/ }).waitFor(within(30));
  await chart.locator("canvas").waitFor();
}
await failing.scrollIntoViewIfNeeded();
assert.deepEqual(await findingsInState(page, "load and drives of a host"), []);

console.log("a warning takes one line until it is opened");
const LINE_PX_MAX = 32;
for (const warning of await page.locator(".hosts details").all()) {
  assert.ok((await warning.boundingBox()).height <= LINE_PX_MAX);
  await warning.locator("summary").click();
  await warning.locator("p").waitFor();
}

console.log("each member has its version, and the plan of an upgrade is shown");
await page
  .getByRole("region", { name: "Versions" })
  .getByRole("row", { name: /^q1 unknown \d/ })
  .waitFor(within(30));
await page.getByRole("button", { name: "Look for upgrades" }).click();
await page.getByText("It is unknown whether there are updates for h1 and h2.").waitFor(within(30));
assert.deepEqual(await findingsInState(page, "plan of an upgrade"), []);

await browser.close();
done();
