// A person protects a VM, takes and exports a snapshot, adds a disk, empties its host, and moves it back: node operations.js ADDRESS SECRET VM
// The VM runs on h1, without protection. Its serial line shows what is typed.
import assert from "node:assert/strict";
import { readFileSync, statSync } from "node:fs";
import { actsOn } from "./acts.js";
import { findingsInState } from "./axe.js";
import { accept, open, signIn } from "./browser.js";
import { done, ev, within } from "./lab.js";

const [address, secret, vm] = process.argv.slice(2);
const found = [];
const look = async (on, state) => found.push(...(await findingsInState(on, state)));

const { browser, page } = await open(`${address}/#/invitation/${secret}`);
page.setDefaultTimeout(within(30).timeout);
await page.getByLabel("The same again").waitFor();
await look(page, "an invitation");
await accept(page, address, secret);
const { browser: other, page: watcher } = await open(address);
watcher.setDefaultTimeout(within(30).timeout);
await watcher.getByLabel("Name").waitFor();
await look(watcher, "signing in");
await signIn(watcher, "anna");

const { dialog, click, confirm } = actsOn(page);

async function chooseLevel(level, action) {
  await page.goto(`${address}/#/vms/${vm}/protect`);
  await page.locator(`label:has(input[name=level][value="${level}"]:enabled)`).click();
  await click(action);
  await confirm(action);
}

/** Types into the serial line until the guest shows it. Keys are lost while the line connects again. */
async function echoes(word) {
  const frame = watcher.frameLocator("iframe");
  const until = Date.now() + within(30).timeout;
  do {
    assert.ok(Date.now() < until, `the serial line does not show ${word}`);
    await frame.locator("textarea").pressSequentially(`${word}\n`);
    await watcher.waitForTimeout(500);
  } while (!(await frame.locator(".xterm-rows").innerText()).includes(word));
}

console.log("the search finds the VM");
await page.keyboard.press("Control+k");
await page.keyboard.type(vm);
await look(page, "the search");
await page.keyboard.press("Enter");
await page.getByText("Running on h1").waitFor();

console.log("the keyboard alone reaches the screen, and leaves it");
await watcher.goto(`${address}/#/vms/${vm}/console`);
await watcher.getByText("gives the keyboard back").waitFor();
const focused = () => watcher.evaluate(() => document.activeElement.id || document.activeElement.tagName);
await watcher.getByRole("button", { name: "Full screen" }).focus();
for (const [key, expected] of [["Tab", "CANVAS"], ["Tab", "CANVAS"], ["Control+]", "after-console"]]) {
  await watcher.keyboard.press(key);
  assert.equal(await focused(), expected, `after ${key}`);
}
await click("Serial line", watcher);
await echoes("before");

console.log("a check that has failed is repeated, and the VM is protected");
await page.route("**/candidacy", (route) => route.fulfill({ status: 500, json: { error: "internal", message: "the check has failed" } }), { times: 1 });
await page.goto(`${address}/#/vms/${vm}/protect`);
await click("Check again");
await chooseLevel(2, "Protect at Level 2");
await page.getByText("As protected as its level promises").waitFor();

console.log("its chart is drawn");
await page.locator("figure canvas").first().waitFor();

console.log("taking a snapshot, and saving it as a file");
await page.goto(`${address}/#/vms/${vm}/snapshots`);
await page.getByLabel("Name").fill("monday");
await click("Take a snapshot");
await click("Export", page.getByRole("row", { name: "monday" }));
await click("Export", dialog);
const save = dialog.getByRole("link", { name: `Save ${vm}.ova` });
await save.waitFor();
await look(page, "an export");
const [download] = await Promise.all([page.waitForEvent("download"), save.click()]);
assert.ok(statSync(await download.path()).size > 100_000);
await click("Close", dialog);

console.log("importing the export, after a look at what it gets");
await page.goto(`${address}/#/new`);
await page.getByLabel("Name").fill("again");
await page.getByLabel("System").selectOption("comes with a disk image");
await page.getByLabel("Protection").selectOption("Not protected");
await page.getByLabel("Then").selectOption("leave it shut down");
await page.getByLabel("Disk images").setInputFiles({ name: `${vm}.ova`, mimeType: "application/x-tar", buffer: readFileSync(await download.path()) });
await click("Send, and show what the VM gets");
await page.getByText("Nothing is created yet").waitFor();
await look(page, "what an imported VM gets");
await click("Create");
await page.getByRole("heading", { name: "again" }).waitFor();

console.log("importing a cloud image, and making its disk larger");
await page.goto(`${address}/#/new`);
await page.getByLabel("Name").first().fill("cloud");
await page.getByLabel("System").selectOption("comes with a disk image");
await page.getByLabel("Protection").selectOption("Not protected");
await page.getByLabel("Then").selectOption("leave it shut down");
await page.getByLabel("Disk images").setInputFiles({ name: "cloud.raw", mimeType: "application/octet-stream", buffer: Buffer.alloc(1024) });
await page.getByLabel("Memory in GiB").fill("64 MiB");
await page.getByLabel("Disk in GiB").fill("8M");
await page.getByText("For a cloud image").click();
await page.getByLabel("Public keys of SSH").fill("ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAECAwQF\nBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8g anna");
await page.getByLabel("IP address").fill("192.0.2.400/24");
await click("Create");
await page.getByRole("main").getByText('"192.0.2.400" is no IP address').waitFor();
await page.getByLabel("IP address").fill("192.0.2.7/24");
await look(page, "a cloud image");
await click("Create");
await page.getByRole("heading", { name: "cloud" }).waitFor();
await page.goto(`${address}/#/vms/cloud/hardware`);
await page.getByRole("row", { name: "Disk 1" }).getByText("4 MiB").waitFor();
await page.getByRole("row", { name: "Network vm" }).waitFor();
await click("Make larger", page.getByRole("row", { name: "Disk 0" }));
await page.getByLabel("Its whole new size").fill("+16m");
await dialog.getByText("= 24 MiB").waitFor();
await look(page, "a size that the host has read");
await click("Make the disk larger");
await dialog.getByRole("group").waitFor();
await click("Close");
await page.getByRole("row", { name: "Disk 0" }).getByText("24 MiB").waitFor();
await look(page, "a disk that has grown");

console.log("adding a disk");
await page.goto(`${address}/#/vms/${vm}/hardware`);
await click("Add a disk");
await page.getByLabel("Size in GiB").fill("0.05");
await page.getByLabel("The guest gets it").first().selectOption("at its next start");
await click("Add the disk");
await page.getByRole("row", { name: "Disk 1" }).waitFor();
await page.goto(`${address}/#/vms/${vm}`);
await page.getByText("As protected as its level promises").waitFor();

console.log("emptying its host, while the serial line stays open");
await page.goto(`${address}/#/hosts`);
await page.getByRole("button", { name: "Take out of service" }).first().click();
await dialog.getByText("1 VM needs h1").waitFor();
await look(page, "the plan for a host");
await click("Take out of service", dialog);
await page.goto(`${address}/#/vms/${vm}`);
await page.getByText("Running on h2").waitFor();
await echoes("after");
await page.goto(`${address}/#/hosts`);
await page.getByRole("button", { name: "Put back into service" }).waitFor();
await page.getByText("The pool survives").waitFor({ state: "hidden" });
await click("Put back into service");
await confirm("Put it back without its VMs");

console.log("moving it back");
await page.goto(`${address}/#/vms/${vm}`);
await page.getByText("As protected as its level promises").waitFor();
await click("Move to …");
await confirm("Move to h1");
await page.getByText("Running on h1").waitFor();
await page.getByText("As protected as its level promises").waitFor();

console.log("ending its protection");
await chooseLevel(0, "End its protection");
const shown = await ev("h1", `vm-show ${vm}`);
assert.deepEqual([shown.level, shown.hosts, shown.disks.length], [0, ["h1"], 2]);

assert.deepEqual(found, []);
await Promise.all([browser.close(), other.close()]);
done();
