// A person adds a target, backs a VM up, and restores it: node backups.js ADDRESS SECRET FOLDER
import assert from "node:assert/strict";
import { actsOn } from "./acts.js";
import { findingsInState } from "./axe.js";
import { accept, open } from "./browser.js";
import { done, within } from "./lab.js";

const [address, secret, folder] = process.argv.slice(2);
const { browser, page } = await open(address);
const { dialog, click, refused } = actsOn(page);
await accept(page, address, secret);

console.log("a new target shows its key, and only that key confirms it");
await page.goto(`${address}/#/backups`);
await page.getByText("Add a target", { exact: true }).click();
await page.getByLabel("Name of the target").fill("nas");
await page.getByLabel(/^Location/).fill(folder);
await click("Add the target");
await page.getByText("is on the system disk of").waitFor();
await page.getByLabel(/^A folder on a host/).selectOption("Accept it");
await click("Add the target");
const key = await page.getByText(/^[0-9a-f]{32}$/).textContent();
const found = await findingsInState(page, "the recovery key");
await click("Confirm the key");
await dialog.getByLabel("Your copy").fill("wrong");
await click("Confirm", dialog);
await refused("not the recovery key");
await dialog.getByLabel("Your copy").fill(` ${key} `);
await click("Confirm", dialog);
await dialog.waitFor({ state: "hidden" });

console.log("the VM is backed up, and restored as a new VM");
await page.goto(`${address}/#/vms/tiny/backups`);
await click("Back up now");
await page.getByText(/Backed up .* ago/).waitFor(within(90));
found.push(...(await findingsInState(page, "the backups of a VM")));
await click("New VM");
await dialog.getByLabel("Name of the new VM").fill("copy");
await click("Make the VM");
await dialog.getByText("copy is restored").waitFor(within(90));

assert.deepEqual(found, []);
await browser.close();
done();
