// Plans a drill, reads its report and saves its page: node drill.js ADDRESS SECRET
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { findingsInState } from "./axe.js";
import { accept, open } from "./browser.js";
import { done, within } from "./lab.js";

const [address, secret] = process.argv.slice(2);
const { browser, page } = await open(address);
await accept(page, address, secret);
const button = (name) => page.getByRole("button", { name, exact: true });

console.log("a VM without a backup says so");
await page.getByText("bare has no good backup.").waitFor(within(30));
assert.equal(await page.getByText("Evenkeel needs no help").count(), 0);
await page.getByRole("button", { name: "Both hosts are lost" }).click();
await page.getByText(/tiny: Backed up .* No drill has proved a boot/s).waitFor();
assert.deepEqual(await findingsInState(page, "loss of both hosts"), []);
await page.goto(`${address}/#/vms`);
await page.getByRole("row", { name: /bare/ }).getByText("No backup").waitFor();
assert.deepEqual(await findingsInState(page, "VM without a backup"), []);

console.log("the plan comes first");
await page.goto(`${address}/#/backups/drills`);
await button("Plan a drill").click();
await page.getByText("Restore of tiny:").waitFor(within(30));
assert.deepEqual(await findingsInState(page, "plan of a drill"), []);
await button("Begin the drill").click();

console.log("the report has the guest's screen");
await button("Report").waitFor(within(240));
await button("Report").scrollIntoViewIfNeeded();
assert.deepEqual(await findingsInState(page, "list of drills"), []);
await page.getByRole("link", { name: "Open the report" }).click();
await page.getByRole("img", { name: "The screen after" }).evaluate((picture) => picture.decode());
await page.getByText("Restore of tiny: kept").waitFor();
await page.getByText("bare (Level 0): not proved").waitFor();
assert.deepEqual(await findingsInState(page, "report of a drill"), []);

console.log("the saved page has the hash that the pool shows");
const [download] = await Promise.all([page.waitForEvent("download"), button("Save the page for printing").click()]);
const saved = readFileSync(await download.path());
await page.getByText(`Its SHA-256: ${createHash("sha256").update(saved).digest("hex")}`).waitFor();

await browser.close();
done();
