// Adds, changes and removes a schedule: node schedules.js ADDRESS SECRET
// The pool has the VM till.
import assert from "node:assert/strict";
import { findingsInState } from "./axe.js";
import { accept, open } from "./browser.js";
import { done, ev, lab, within } from "./lab.js";

const [address, secret] = process.argv.slice(2);
const { browser, page } = await open(address);
await lab("exec h1 -- ev vm-create shop --memory 64 --disk 16M");
await accept(page, address, secret);
await page.goto(`${address}/#/backups/schedules`);
const dialog = page.getByRole("dialog");
const row = page.getByRole("row", { name: /^regular / });
const choose = (name, label) => dialog.getByRole("combobox", { name }).selectOption({ label });
async function save(answer) {
  await dialog.getByRole("button", { name: "Save the schedule" }).click();
  await dialog.getByText(answer).first().waitFor(within(30));
}

console.log("a wrong time zone is refused, and the other fields stay");
await page.getByRole("button", { name: "Add a schedule" }).click();
await dialog.getByLabel("Name").fill("regular");
await choose(/^Work/, "Snapshot");
await choose(/^Every/, "hour");
await dialog.getByText("Keeps 24 hourly, 7 daily, 4 weekly.").waitFor();
await choose(/^For/, "Chosen VMs");
for (const vm of ["till", "shop"]) await dialog.getByLabel(vm).check();
await choose(/^Every/, "week");
await dialog.getByText("Runs every Sunday").waitFor();
for (const day of ["Monday", "Friday", "Sunday"]) await dialog.getByLabel(day).click();
await dialog.getByLabel("Time of a run").fill("2:30 PM");
await dialog.getByLabel("Time zone").fill("<b>Berlin</b>");
await save('"<b>Berlin</b>" is no time zone');
assert.deepEqual(await findingsInState(page, "new schedule"), []);
await dialog.getByLabel("Time zone").fill("europe/berlin");
await save("snapshot of shop, till every Monday, Friday at 14:30 (Europe/Berlin)");
await page.keyboard.press("Escape");

console.log("a change keeps the other settings");
await row.getByRole("button", { name: "Change" }).click();
await dialog.getByLabel("Daily copies").fill("3");
await save("every Monday, Friday at 14:30 (Europe/Berlin). It keeps 3 daily, 4 weekly");
await page.keyboard.press("Escape");

console.log("it runs on request, for both VMs");
await row.getByRole("button", { name: "Run now" }).click();
await dialog.getByRole("button", { name: "Run it" }).click();
await row.getByText("2 copies now").waitFor(within(60));

console.log("the list shows the runs");
await lab("exec h1 -- ev schedule-set regular --every 10s");
await row.getByText(/[1-9] cop(y|ies) now/).waitFor(within(60));
assert.deepEqual(await findingsInState(page, "schedules"), []);

console.log("the snapshots of a removed schedule stay");
await row.getByRole("button", { name: "Remove" }).click();
await dialog.getByRole("button", { name: "Remove the schedule" }).click();
await page.getByText("There are no schedules.").waitFor(within(30));
assert.match((await ev("h1", "snapshot-list till"))[0].name, /^regular-\d{4}-/);

await browser.close();
done();
