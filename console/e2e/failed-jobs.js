// Each form's job fails, and the same page shows the reason: node failed-jobs.js ADDRESS SECRET
// The VM till is shut down on h1, with the snapshot monday, a removed disk and a backup in nas. The target also has a VM of another pool.
import assert from "node:assert/strict";
import { actsOn } from "./acts.js";
import { accept, open } from "./browser.js";
import { letFail } from "./failing.js";
import { done, lab } from "./lab.js";

const [address, secret] = process.argv.slice(2);
const { browser, page } = await open(address);
const errors = [];
page.on("pageerror", (error) => errors.push(String(error)));
const { dialog, click } = actsOn(page);
await accept(page, address, secret);
const go = (path) => page.goto(`${address}/#/${path}`);
const run = (words) => lab(`exec h1 -- ev ${words}`);
const row = (name) => page.getByRole("row", { name });

const inForm = (button) => letFail(page, button, () => click(button));
/** `opener` is the button in `place` that opens the dialog. `typed` goes into the dialog's field. */
async function inDialog(opener, button, { place = page, typed = "" } = {}) {
  await click(opener, place);
  if (typed) await dialog.getByRole("textbox").fill(typed);
  await letFail(page, button, () => click(button, dialog));
}

await go("vms/till/snapshots");
await inForm("Take a snapshot");
await inDialog("Go back", "Go back to it");
await inDialog("New VM", "Make the VM", { typed: "copy" });
await inDialog("Export", "Export");

await go("vms/till/backups");
await inForm("Back up now");
await inDialog("New VM", "Make the VM", { typed: "copy" });
await inDialog("Go back", "Restore the disks");
await click("Files");
await dialog.getByText("Type a path instead").click();
await dialog.getByRole("textbox").fill("/etc/hosts");
await inForm("Read the files");
await run("vm-backup till --wait");
await row(/^till/).nth(1).waitFor();
const older = row(/^till/).last();
await inDialog("Delete", "Delete it", { place: older, typed: await older.getByText(/^[0-9a-f]{8}$/).innerText() });

await go("backups/targets");
await inDialog("Check", "Check the backups");
await inDialog("Restore all", "Restore the VMs");
await run("schedule-add extra snapshot --vm till --every month");
await go("backups/schedules");
await inDialog("Run now", "Run it");
await run("schedule-remove extra");
await go("backups/drills");
await inDialog("Plan a drill", "Begin the drill");

await go("vms/till/hardware");
await click("Add a disk");
await page.getByLabel("Size in GiB").fill("16M");
await inForm("Add the disk");
await inDialog("Add a network adapter", "Add the adapter");
await inDialog("Make larger", "Make the disk larger", { place: row(/^Disk 0/), typed: "32M" });
await inDialog("Restore", "Restore it");
await inDialog("Remove", "Remove it", { place: row(/^Network/) });

await go("vms");
await page.getByLabel("Choose till").check();
await inDialog("Snapshot", "Take the snapshots");

await go("vms/till/protect");
await page.locator('label:has(input[name=level][value="2"]:enabled)').click();
await inDialog("Protect at Level 2", "Protect at Level 2");
await run("vm-protect till --level 2 --wait");
await go("vms/till/hardware");
await inDialog("Compare the replicas", "Compare");
await inDialog("Start", "Start");
await run("vm-start till --wait");
await inDialog("Move to …", "Move to h2");
await inDialog("Power", "Cut the power");
await run("vm-force-off till --wait");

await go("new");
await page.getByLabel("Name").fill("fresh");
await page.getByLabel("Memory in GiB").fill("64M");
await page.getByLabel("Disk in GiB").fill("16M");
await page.getByLabel("Protection").selectOption("Not protected");
await inForm("Create and start");
await run("vm-force-off fresh --wait");

await go("hosts");
await inDialog("Take out of service", "Take out of service", {
  place: page.locator("section", { has: page.getByRole("heading", { name: "h2", exact: true }) }),
});

assert.deepEqual(errors, []);
await browser.close();
done();
