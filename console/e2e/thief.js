// A token has added the target nas, deleted a backup and removed the target far. A person repairs that: node thief.js ADDRESS SECRET
import assert from "node:assert/strict";
import { actsOn } from "./acts.js";
import { findingsInState } from "./axe.js";
import { accept, open } from "./browser.js";
import { done, within } from "./lab.js";

const [address, secret] = process.argv.slice(2);
const { browser, page } = await open(address);
const { dialog, click } = actsOn(page);
await accept(page, address, secret);
await page.goto(`${address}/#/backups`);
await page.getByText("without a fresh password", { exact: true }).waitFor();
const found = await findingsInState(page, "the changes of a token");

for (const [button, choice, note] of [
  ["Undelete", "Undelete it", "is listed again"],
  ["Confirm the place", "Confirm this place", "nas is confirmed at"],
  ["Restore", "Restore the target", "far is at"],
]) {
  console.log(choice);
  await click(button);
  await click(choice, dialog);
  await dialog.getByText(note).waitFor(within(30));
  await page.keyboard.press("Escape");
  await page.getByRole("button", { name: button, exact: true }).waitFor({ state: "hidden" });
  await page.getByRole("link", { name: "Targets" }).click();
}

assert.deepEqual(found, []);
await browser.close();
done();
