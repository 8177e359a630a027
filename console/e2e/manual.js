// A person reads the manual without signing in, and then reaches it from the console: node manual.js ADDRESS SECRET
// The pool has an alert.
import assert from "node:assert/strict";
import { actsOn } from "./acts.js";
import { findingsInState } from "./axe.js";
import { accept, open, signIn } from "./browser.js";
import { done } from "./lab.js";

const [address, secret] = process.argv.slice(2);
const { browser, context, page, complaints } = await open(address);
const { dialog, click } = actsOn(page);
await page.getByRole("link", { name: "Manual" }).click();
await page.getByRole("searchbox").fill("split brain");
const result = page.getByRole("link", { name: "How Evenkeel works: Split brain and fencing" });
await result.waitFor();
const found = await findingsInState(page, "a search in the manual");
await result.click();
await page.locator("h2:target").waitFor();
await page.getByRole("img").evaluateAll((pictures) => Promise.all(pictures.map((picture) => picture.decode())));
await page.getByRole("img").first().scrollIntoViewIfNeeded();
found.push(...(await findingsInState(page, "a page of the manual")));
assert.deepEqual(complaints, []);

await accept(page, address, secret);
await click("Sign out");
await signIn(page, " Anna+VMs@example.org");
async function sectionOf(link) {
  const [manual] = await Promise.all([context.waitForEvent("page"), link.click()]);
  return manual
    .locator(":target")
    .innerText()
    .finally(() => manual.close());
}
assert.match(await sectionOf(page.getByRole("link", { name: "Help" }).first()), /^[a-z-]+$/);
await page.keyboard.press("?");
assert.equal(await sectionOf(dialog.getByRole("link", { name: "Help" })), "Keys");
await page.keyboard.press("Escape");
await page.locator("dialog").waitFor({ state: "detached" });
await page.keyboard.press("Control+k");
await page.keyboard.type("live migration");
assert.equal(await sectionOf(page.getByRole("option").first()), "Live migration");

assert.deepEqual(found, []);
await browser.close();
done();
