// A person finds that two replicas differ, trusts the wrong host, and corrects that: node repair.js ADDRESS SECRET VM
// The VM is shut down. One block is different on h2, which is right.
import assert from "node:assert/strict";
import { actsOn } from "./acts.js";
import { findingsInState } from "./axe.js";
import { accept, open } from "./browser.js";
import { letFail } from "./failing.js";
import { done } from "./lab.js";

const [address, secret, vm] = process.argv.slice(2);
const { browser, page } = await open(address);
const { dialog, click, confirm } = actsOn(page);
await accept(page, address, secret);

async function compare() {
  await click("Compare the replicas");
  await confirm("Compare");
  await page.getByText("Disk 0: the replicas differ in").waitFor();
}

console.log("the comparison finds the difference, and the overview leads to the repair");
await page.goto(`${address}/#/vms/${vm}/hardware`);
await compare();
await page.goto(`${address}/#/`);
await page.getByRole("link", { name: "Repair", exact: true }).click();
await dialog.getByText("Disk 0: h2 is right").waitFor();
const found = await findingsInState(page, "the choice of the host that is right");
await confirm("Disk 0: h1 is right");
await page.getByText("h2 keeps the blocks that a repair has replaced").waitFor();

console.log("that was the wrong host, so h2 gets its blocks back");
await click("Put replaced blocks back");
await letFail(page, "putting blocks back", () => click("Put them back on h2", dialog));
await click("Put replaced blocks back");
await confirm("Put them back on h2");
await page.getByText("h2 keeps the blocks that a repair has replaced").waitFor({ state: "hidden" });
await compare();
await click("Repair");
await confirm("Disk 0: h2 is right");
await page.getByText("h1 keeps the blocks that a repair has replaced").waitFor();
await page.getByText("Disk 0: the replicas are alike").waitFor();

assert.deepEqual(found, []);
await browser.close();
done();
