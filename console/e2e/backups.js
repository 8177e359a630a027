// A person adds a target, backs a VM up, and restores it: node backups.js ADDRESS SECRET FOLDER
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync, renameSync } from "node:fs";
import { actsOn } from "./acts.js";
import { findingsInState } from "./axe.js";
import { accept, open } from "./browser.js";
import { done, within } from "./lab.js";

const [address, secret, folder] = process.argv.slice(2);
const { browser, page } = await open(address);
const { dialog, click, refused } = actsOn(page);
await accept(page, address, secret);

console.log("a new target shows its key, and only that key confirms it");
await page.goto(`${address}/#/backups/targets`);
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

console.log("the form says why a backup has failed");
const panel = page.getByRole("region", { name: "Panel of jobs" });
await page.goto(`${address}/#/vms/tiny/backups`);
renameSync(`${folder}/config`, `${folder}/away`);
await click("Back up now");
await page
  .locator("form")
  .getByText(/Failed\..*no repository/)
  .waitFor(within(90));
found.push(...(await findingsInState(page, "a failed backup")));

console.log("a backup that hangs follows the person to another page, and is cancelled there");
execFileSync("mkfifo", [`${folder}/config`]);
await click("Back up now");
await page.locator("form").getByRole("progressbar").waitFor();
await page.goto(`${address}/#/vms`);
await panel.getByText("tiny: back up to nas").waitFor();
found.push(...(await findingsInState(page, "the panel of jobs")));
await page.reload();
await click("1 job under way", panel);
await click("Cancel the job", panel);
await click("Stop the job", dialog);
await panel.getByText(/cancelled/i).waitFor(within(90));
await panel.getByRole("button", { name: "Dismiss job" }).click();
await panel.waitFor({ state: "hidden" });
renameSync(`${folder}/away`, `${folder}/config`);

console.log("the VM is backed up, and restored as a new VM");
await page.goto(`${address}/#/vms/tiny/backups`);
await click("Back up now");
await page.getByText(/Backed up .* ago/).waitFor(within(90));
await click("Note");
await dialog.getByRole("textbox").fill("<b>Jahresabschluß</b>\n決算");
await click("Save the note");
await click("Keep");
await click("Keep it");
await page.getByRole("row", { name: /<b>Jahresabschluß<\/b> 決算.*Kept from retention/ }).waitFor();
found.push(...(await findingsInState(page, "the backups of a VM")));
await click("New VM");
await dialog.getByLabel("Name of the new VM").fill("copy");
await click("Make the VM");
await dialog.getByText("copy is restored").waitFor(within(90));
found.push(...(await findingsInState(page, "a restored VM")));
await dialog.getByRole("link", { name: "Start copy" }).click();
await page.getByRole("heading", { name: "Start copy?" }).waitFor();
await page.keyboard.press("Escape");

console.log("the page of jobs has the files of a job whose dialog was closed");
await page.goto(`${address}/#/vms/tiny/backups`);
await click("Files");
await dialog.getByRole("row").getByRole("button").click(within(240));
await dialog.getByRole("button", { name: "Fetch letter" }).waitFor();
found.push(...(await findingsInState(page, "the files of a backup")));
await click("Fetch letter");
await dialog.getByRole("group", { name: /^Job/ }).waitFor();
await click("Close", dialog);
await page.goto(`${address}/#/jobs`);
await page.reload();
await page.getByRole("button", { name: "Save the files" }).waitFor(within(240));
found.push(...(await findingsInState(page, "jobs with results")));
const [download] = await Promise.all([page.waitForEvent("download"), click("Save the files")]);
assert.match(readFileSync(await download.path(), "utf8"), /^Dear Anna/);
assert.equal(download.suggestedFilename(), "letter");

assert.deepEqual(found, []);
await browser.close();
done();
