// A new administrator's week: node week.js ADDRESS SECRET FOLDER
// The folder has Debian's CD. It gets the installer's log, because this script can't read the screen.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { actsOn } from "./acts.js";
import { findingsInState } from "./axe.js";
import { accept, open, PASSWORD } from "./browser.js";
import { done, within } from "./lab.js";

const [address, secret, folder] = process.argv.slice(2);
const { browser, page } = await open(address);
const found = [];
page.on("pageerror", (error) => found.push(String(error)));
const look = async (state) => found.push(...(await findingsInState(page, `week ${state}`)));
const { dialog, click, confirm } = actsOn(page);
const again = page.getByRole("dialog", { name: "Your password, please" });
await page.addLocatorHandler(again, async () => {
  await again.locator("[type=password]").fill(PASSWORD);
  await page.keyboard.press("Enter");
});

async function find(words) {
  await page.getByRole("button", { name: /^Find/ }).click();
  await page.keyboard.type(`${words}\n`);
}
async function logged(words, seconds) {
  const [until, log] = [Date.now() + within(seconds).timeout, () => readFileSync(`${folder}/installer.log`, "utf8")];
  while (!log().includes(words)) {
    const canFollow = Date.now() < until && !log().includes("the copy has failed");
    assert.ok(canFollow, `the installer has not logged ${words}:\n${log().slice(-4000)}`);
    await page.waitForTimeout(2000);
  }
}
/** Types when the screen has shown no new picture for a while. A blinking cursor only repeats pictures. */
async function answer(text) {
  await page.getByText("gives the keyboard back").waitFor();
  const seen = new Set();
  for (let since = Date.now(); Date.now() - since < within(8).timeout; await page.waitForTimeout(700)) {
    if (seen.size < seen.add(await page.locator("canvas").evaluate((screen) => screen.toDataURL())).size) since = Date.now();
  }
  await click("Paste text");
  await dialog.getByRole("textbox").fill(`${text}\n`);
  await click("Type it");
  await dialog.waitFor({ state: "hidden" });
}

console.log("Monday: a target for backups, and a VM with Debian");
await accept(page, address, secret);
await find("backup targets");
await page.getByText("Add a target", { exact: true }).click();
await page.getByLabel("Name of the target").fill("nas ");
await page.getByLabel(/^Location/).fill(`${folder}/nas`);
await page.getByLabel(/^A folder on a host/).selectOption("Accept it");
await click("Add the target");
const key = await page.getByText(/^[0-9a-f]{32}$/).textContent();
await click("Confirm the key");
await dialog.getByLabel("Your copy").fill(key);
await confirm("Confirm");
await find("create a vm");
await page.getByLabel("Name").fill("till ");
await page.getByLabel("of this machine").setInputFiles(`${folder}/debian.iso`);
await page.getByLabel("Disk in GiB").fill("4");
await page.getByLabel("Protection").selectOption("Not protected");
await click("Create and start");
await page.getByText(/Running on h/).waitFor(within(120));
await find("console of till");
await answer("install");
await logged("netcfg", 400);
await look("the installer");
await answer("-till");
await answer("example.org");
await logged("the system is copied", 400);
await find("till");
await page.getByText("Debian GNU/Linux 12").waitFor(within(400));

console.log("Tuesday: a letter, and protection");
await find("console of till");
for (const line of ["root", "Secret-1", "echo Dear Anna, from $(hostname) >letter"]) await answer(line);
await look("signed in");
await find("10.10.3.20");
await click("Add a note");
await dialog.getByRole("textbox").fill("Kasse Büro");
await confirm("Save the note");
await find("protect till");
await page.locator('label:has(input[name=level][value="2"]:enabled)').click();
await click("Protect at Level 2");
await confirm("Protect at Level 2");
await page.getByText("As protected as its level promises").waitFor(within(300));
await look("a protected VM");

console.log("Wednesday: a schedule, which runs at once");
await find("run schedules");
await click("Add a schedule");
await dialog.getByLabel("Name").fill("nightly");
await dialog.getByText("12 monthly").waitFor();
await confirm("Save the schedule");
await click("Run now");
await confirm("Run it");
await find("restore till");
await page.getByText(/Backed up .* ago/).waitFor(within(400));

console.log("Thursday: the letter comes back");
await click("Files");
await dialog.getByRole("button", { name: "/", exact: true }).click(within(400));
await dialog.getByRole("button", { name: "root", exact: true }).click(within(120));
await click("Fetch letter");
await dialog.getByRole("button", { name: "Save the files" }).waitFor(within(400));
await look("a fetched file");
const [download] = await Promise.all([page.waitForEvent("download"), click("Save the files", dialog)]);
assert.equal(readFileSync(await download.path(), "utf8"), "Dear Anna, from debian-till\n");
await click("Close", dialog);

console.log("Friday: a drill");
await find("plan drills");
await click("Plan a drill");
await click("Begin the drill");
await page.getByRole("button", { name: "Report", exact: true }).click(within(600));
await page.getByText("Restore of till: kept").waitFor();
await look("the report");

assert.deepEqual(found, []);
await browser.close();
done();
