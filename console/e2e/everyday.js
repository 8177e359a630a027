// A person installs a VM, protects it, and sees its host die and return: node everyday.js ADDRESS SECRET ISO
import assert from "node:assert/strict";
import { findingsOnAllPages } from "./axe.js";
import { accept, open, signIn } from "./browser.js";
import { done, lab, within } from "./lab.js";

const [address, secret, iso] = process.argv.slice(2);

const { browser, page } = await open(address);
await accept(page, address, secret);
const second = await open(address);
await signIn(second.page, "anna");

console.log("installing a VM from a CD");
await page.getByRole("link", { name: "Virtual machines" }).first().click();
await page.getByRole("link", { name: "Create a VM" }).click();
await page.getByLabel("Name").fill("shop");
await page.getByLabel("Or a CD of this machine").setInputFiles(iso);
await page.getByLabel("Processors").fill("1");
await page.getByLabel("Memory in GiB").fill("0.25");
await page.getByLabel("Disk in GiB").fill("0.25");
await page.getByLabel("Network").selectOption("vm");
await page.getByLabel("Protection").selectOption("3");
await page.getByRole("button", { name: "Create and start" }).click();
await page.getByText("As protected as its level promises").waitFor(within(180));
const active = async () => (await page.getByText(/Running on h/).innerText()).match(/Running on (h\d)/)[1];
const host = await active();

console.log("looking at its screen");
await page.goto(`${address}/#/vms/shop/console`);
await page.locator("canvas").waitFor(within(10));
await page.getByText("Connecting to the screen").waitFor({ state: "hidden", ...within(10) });

console.log("looking for obstacles on each page");
assert.deepEqual(await findingsOnAllPages(page, address, "shop"), []);

console.log("two people act on one VM at once");
await page.goto(`${address}/#/vms/shop`);
await second.page.goto(`${address}/#/vms/shop`);
for (const one of [page, second.page]) {
  await one.getByRole("button", { name: "Switch to" }).click();
  await one.getByRole("button", { name: "Continue on" }).waitFor();
}
await Promise.all([page, second.page].map((one) => one.getByRole("button", { name: "Continue on" }).click()));
const other = host === "h1" ? "h2" : "h1";
await page.getByText(`Running on ${other}`).waitFor(within(30));
await page.keyboard.press("Escape");
await page.getByText("As protected as its level promises").waitFor(within(120));

console.log("its host dies, and returns");
const [screen, connecting] = [second.page.locator("canvas"), second.page.getByText("Connecting to the screen")];
await second.page.goto(`${address}/#/vms/shop/console`);
await screen.waitFor(within(10));
await connecting.waitFor({ state: "hidden", ...within(10) });
await screen.evaluate((one) => one.classList.add("earlier"));
const dying = await active();
await lab(`kill ${dying}`);
// This movement of the mouse waits to be sent to the dead host. The pool must notice all the same that the host is
// dead.
await second.page.mouse.move(640, 500);
await page.getByText(`Running on ${dying === "h1" ? "h2" : "h1"}`).waitFor(within(20));
await page.getByText("Less protected than promised").waitFor(within(20));
await second.page.locator("canvas:not(.earlier)").waitFor(within(20));
await connecting.waitFor({ state: "hidden", ...within(20) });
await lab(`start ${dying}`);
await page.getByText("As protected as its level promises").waitFor(within(180));

await Promise.all([browser.close(), second.browser.close()]);
done();
