// A person looks at another pool, and changes it when that pool allows it: node pools.js ADDRESS SECRET "LINK FINGERPRINT VM"
// The other pool is h2 alone. LINK is the person's invitation there, and VM is off.
import assert from "node:assert/strict";
import { findingsInState } from "./axe.js";
import { accept, open, signIn } from "./browser.js";
import { done, lab, within } from "./lab.js";

const [address, secret, argument] = process.argv.slice(2);
const [link, fingerprint, vm] = argument.split(" ");
const [plant, invitation] = link.split("/#/invitation/");

const there = await open(plant);
await accept(there.page, plant, invitation);
await there.browser.close();
const { browser, page } = await open(address);
await accept(page, address, secret);

console.log("entering the other pool, with a wrong fingerprint first");
await page.getByTitle("All pools").click();
await page.getByLabel("Name").fill("plant");
await page.getByLabel("Addresses").fill(new URL(plant).host);
await page.getByLabel("Fingerprint").fill([...fingerprint].reverse().join(""));
await page.getByRole("button", { name: "Add the pool" }).click();
await page.getByText("does not have the fingerprint that was entered").waitFor(within(10));
assert.equal(await page.getByLabel("Name").inputValue(), "plant", "what was entered stays");
await page.getByLabel("Fingerprint").fill(fingerprint);
await page.getByRole("button", { name: "Add the pool" }).click();
await page.getByRole("link", { name: "Sign in to see how it is" }).click(within(20));

console.log("looking at it");
await page.getByRole("heading", { name: "Sign in to plant" }).waitFor();
await signIn(page, "anna");
await page.getByRole("link", { name: "Virtual machines" }).first().click();
await page.getByRole("link", { name: vm, exact: true }).click();
assert.ok(page.url().endsWith(`/#/pool/plant/vms/${vm}`), page.url());
const start = await page.getByRole("link", { name: "Start" }).getAttribute("href");
assert.equal(start, `${plant}/#/vms/${vm}`, "an action leads to the same VM in the console of the pool itself");
const found = [];
for (const path of ["", "/hosts", "/events", `/vms/${vm}`, "/settings"]) {
  await page.goto(`${address}/#/pool/plant${path}`);
  found.push(...(await findingsInState(page, `another pool${path}`)));
}
assert.deepEqual(found, []);

console.log("changing it, when it allows that");
await lab("exec h2 -- ev pool-set --trust-console-of office");
await page.goto(`${address}/#/pool/plant/vms/${vm}`);
await page.reload();
await page.getByRole("button", { name: "Start" }).click(within(10));
await page.getByRole("dialog").getByRole("button", { name: "Start" }).click();
await page.getByRole("dialog").waitFor({ state: "hidden", ...within(10) });

console.log("seeing that it is silent");
await page.getByTitle("All pools").click();
await lab("freeze h2");
await page.getByText(/It is silent/).waitFor(within(30));
await page.getByText(/Last heard: \d/).waitFor();
await lab("thaw h2");
await page.getByText(/It is silent/).waitFor({ state: "hidden", ...within(30) });

await browser.close();
done();
