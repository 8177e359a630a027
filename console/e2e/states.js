// An empty pool, a person who may only look, a page of the last version, and a pool without a master: node states.js ADDRESS SECRET
// Only h1 votes, so there is no pool master without it. This program runs on h2.
import assert from "node:assert/strict";
import { findingsInState } from "./axe.js";
import { accept, invite, open } from "./browser.js";
import { done, lab, within } from "./lab.js";

const [address, secret] = process.argv.slice(2);
const { browser, page } = await open(address);
await accept(page, address, secret);
const found = [];
const look = async (on, state) => found.push(...(await findingsInState(on, state)));

console.log("an empty pool begins with what to do first");
await page.getByText("This pool has no VMs yet").waitFor();
await look(page, "an empty pool");
await page.getByRole("link", { name: "Create a VM" }).click();
await page.getByLabel("Name").fill("till");
await page.getByLabel("Protection").selectOption("Not protected");
await page.getByLabel("Then").selectOption("leave it shut down");
await page.getByRole("button", { name: "Create", exact: true }).click();
await page.getByRole("heading", { name: "till" }).waitFor();

console.log("a viewer reads which role an action needs, and the pool refuses it, too");
const { browser: other, page: viewer } = await open(address);
await loadEarlierVersion(viewer);
await accept(viewer, address, await invite(page, address, "victor", "viewer"));
await viewer.goto(`${address}/#/vms/till`);
await viewer.getByText("This needs the role operator").waitFor();
assert.ok(await viewer.getByRole("button", { name: "Start" }).isDisabled());
await look(viewer, "a role that is missing, and a newer version of the page");
const status = await viewer.evaluate(async () => {
  const { token } = JSON.parse(sessionStorage.getItem("evenkeel.sessions"))[""];
  const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
  return (await fetch("/v1/vms/till/desired", { method: "PUT", headers, body: '{"desired":"running"}' })).status;
});
assert.equal(status, 403);

console.log("the new version of the page is loaded when the person says so");
const offer = viewer.getByRole("button", { name: "Load the new version" });
await offer.click();
await offer.waitFor({ state: "hidden" });
await viewer.getByText("Live").waitFor();

console.log("a page that waits for its first news says so");
await viewer.route("**/v1/stream*", () => {});
await viewer.reload();
await viewer.getByText(/Waiting for .* to describe the pool/).waitFor();
await look(viewer, "loading");
await viewer.unroute("**/v1/stream*");
await viewer.getByText("Live").waitFor(within(10));

console.log("without a pool master, a dialog stays open with what was entered");
await lab("exec h1 -- ev pool-set --keep-deleted 0");
await page.goto(`${address}/#/vms/till/hardware`);
await page.getByRole("button", { name: "Delete till" }).click();
const dialog = page.getByRole("dialog");
await dialog.getByRole("textbox").fill("till");
assert.equal(await offer.count(), 0, "the page is the new one");
await other.close();
await lab("kill h1");
await page.getByText("h2 has no connection to a pool master").waitFor(within(10));
await dialog.getByText("The pool has no master now").waitFor(within(10));
assert.ok(await dialog.getByRole("button", { name: "Delete till" }).isDisabled());
assert.equal(await dialog.getByRole("textbox").inputValue(), "till");
await look(page, "a dialog without a pool master");
await page.keyboard.press("Escape");
assert.ok(await page.getByRole("button", { name: "Delete till" }).isDisabled());

await look(page, "a page without a pool master");

await lab("start h1");
await page.getByText("h2 has no connection to a pool master").waitFor({ state: "hidden", ...within(30) });
await page.getByText("Live").waitFor();
assert.deepEqual(found, []);
await browser.close();
done();

/** Loads a page as it is after an upgrade: the host has other files than those that the page names. */
async function loadEarlierVersion(page) {
  const change = async (route) => {
    const body = await (await route.fetch()).text();
    await route.fulfill({ contentType: "text/html", body: body.replace('.js"', '.js?earlier"') });
  };
  await page.route(`${address}/`, change, { times: 1 });
  await page.reload();
}
