// A person works at the screen of the VM tiny, which is at Level 3: node screen.js ADDRESS SECRET ISO
// The scenario then asks the guest what has arrived.
import assert from "node:assert/strict";
import { actsOn } from "./acts.js";
import { findingsInState } from "./axe.js";
import { accept, open } from "./browser.js";
import { letFail } from "./failing.js";
import { done, within } from "./lab.js";

const [address, secret, iso] = process.argv.slice(2);
const { browser, page } = await open(address);
const found = [];
page.on("pageerror", (error) => found.push(String(error)));
const look = async (state) => found.push(...(await findingsInState(page, state)));
const { dialog, click, confirm, refused } = actsOn(page);
await accept(page, address, secret);
await page.goto(`${address}/#/vms/tiny/console`);
await page.getByText("gives the keyboard back").waitFor();
await look("the screen");

console.log("clicking and typing between checkpoints");
const screen = page.locator("canvas");
await screen.hover();
for (let count = 0; count < 40; count++) {
  await page.mouse.down();
  await page.waitForTimeout(50);
  await page.mouse.up();
  await page.waitForTimeout(50);
}
await page.keyboard.type(`${"0123456789".repeat(10)}\n`, { delay: 80 });

console.log("pasting a text");
await click("Paste text");
await dialog.getByRole("textbox").fill("Büro");
await click("Type it");
await refused("no key for character 2");
await look("a text that can't be typed");
await dialog.getByRole("textbox").fill("<b>Pa$$word</b>");
await click("Type it");
await dialog.waitFor({ state: "hidden" });

console.log("pressing keys, also in full screen");
await click("Full screen");
await page.getByRole("button", { name: "Leave full screen" }).waitFor();
await click("Other keys");
await dialog.getByLabel("Keys").fill("Enter");
await click("Press them");
await page.waitForFunction(() => document.activeElement.tagName === "CANVAS");
await click("Leave full screen");
await click("Ctrl+Alt+Del");
await confirm("Press the keys");

console.log("changing the CD");
await click("CD");
await dialog.getByLabel("CD in the library").selectOption("");
await letFail(page, "Eject the CD", () => click("Eject the CD"));
await click("CD");
await dialog.getByLabel("of this machine").setInputFiles(iso);
await click("Insert the CD");
await dialog.getByText("tiny has the driver CD").waitFor(within(90));
await look("an inserted CD");

assert.deepEqual(found, []);
await browser.close();
done();
