// A person gives up the newest writes of a VM, and starts it from older disks: node older-state.js ADDRESS SECRET VM
// h1 has died while it copied the disks to h2.
import assert from "node:assert/strict";
import { actsOn } from "./acts.js";
import { findingsInState } from "./axe.js";
import { accept, open } from "./browser.js";
import { letFail } from "./failing.js";
import { done, lab } from "./lab.js";

const [address, secret, vm] = process.argv.slice(2);
const { browser, page } = await open(address);
const { dialog, click, confirm, refused } = actsOn(page);
await accept(page, address, secret);

console.log("the VM has to be off first");
await page.goto(`${address}/#/vms/${vm}/hardware`);
await page.getByText(`shut ${vm} down`).waitFor();
await lab(`exec h2 -- ev vm-force-off ${vm}`);

console.log("nothing is given up before the person has typed the name");
await click("Go back to an older state");
assert.ok(await dialog.getByRole("button", { name: "Go back to what h2 kept" }).isDisabled());
await dialog.getByRole("textbox").fill(vm);

console.log("a host without an older state is refused");
await click("Go back to what h1 kept", dialog);
await refused("no older state to restore");
const found = await findingsInState(page, "going back to an older state");
await letFail(page, "going back", () => click("Go back to what h2 kept", dialog), "h2");
await click("Go back to an older state");
await dialog.getByRole("textbox").fill(vm);
await confirm("Go back to what h2 kept");
await click("Start");
await confirm("Start");
await page.getByText("Running on h2").waitFor();

assert.deepEqual(found, []);
await browser.close();
done();
