// Adds, changes and removes a schedule: node schedules.js ADDRESS SECRET
// The pool has the VM till.
import assert from "node:assert/strict";
import { findingsInState } from "./axe.js";
import { accept, open } from "./browser.js";
import { done, ev, lab, within } from "./lab.js";

const [address, secret] = process.argv.slice(2);
const { browser, page } = await open(address);
await accept(page, address, secret);
await page.goto(`${address}/#/backups/schedules`);
const dialog = page.getByRole("dialog");
const row = page.getByRole("row", { name: /^regular / });
const choose = (name, label) => dialog.getByRole("combobox", { name }).selectOption({ label });
async function save(answer) {
  await dialog.getByRole("button", { name: "Save the schedule" }).click();
  await dialog.getByText(answer).waitFor(within(30));
}

console.log("a wrong time zone is refused, and the other fields stay");
await page.getByRole("button", { name: "Add a schedule" }).click();
await dialog.getByLabel("Name").fill("regular");
await choose(/^Work/, "Snapshot");
await choose(/^For/, "till");
await choose(/^Every/, "week");
await choose(/^Day of the week/, "Friday");
await dialog.getByLabel("Time zone").fill("<b>Berlin</b>");
await save('"<b>Berlin</b>" is no time zone');
assert.deepEqual(await findingsInState(page, "new schedule"), []);
await dialog.getByLabel("Time zone").fill("europe/berlin");
await save("snapshot of till every Friday at 02:00 (Europe/Berlin)");
await page.keyboard.press("Escape");

console.log("a change keeps the other settings");
await row.getByRole("button", { name: "Change" }).click();
await dialog.getByLabel("Daily copies").fill("3");
await save("every Friday at 02:00 (Europe/Berlin). It keeps 3 daily, 4 weekly");
await page.keyboard.press("Escape");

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
