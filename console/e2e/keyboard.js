// A person uses the keyboard alone: node keyboard.js ADDRESS SECRET VM
// The VM is shut down.
import assert from "node:assert/strict";
import { open, PASSWORD } from "./browser.js";
import { done, within } from "./lab.js";
import { pages, SLOW } from "./pages.js";

const [address, secret, vm] = process.argv.slice(2);
/** No page has so many elements that can get the focus. */
const TABS_MAX = 300;

const { browser, page } = await open(`${address}/#/invitation/${secret}`);
const { keyboard } = page;
const hasFocus = (locator) => locator.evaluate((one) => one === document.activeElement);

/** Presses Tab until the element has the focus. */
async function reach(locator) {
  await locator.waitFor(within(10));
  for (let tab = 0; tab < TABS_MAX; tab++) {
    if (await hasFocus(locator)) return;
    await keyboard.press("Tab");
  }
  assert.fail(`Tab does not lead to ${locator}`);
}

console.log("choosing a password");
await reach(page.getByLabel("Password", { exact: true }));
await keyboard.type(PASSWORD);
await reach(page.getByLabel("The same again"));
await keyboard.type(PASSWORD);
await keyboard.press("Enter");
await page.getByText("Live").waitFor();

console.log("reaching everything on each page");
const missed = [];
for (const [name, path] of Object.entries(pages(vm))) {
  await page.goto(`${address}/${path}`);
  await page.waitForTimeout(SLOW.includes(name) ? 2000 : 300);
  const count = await page.evaluate(watchFocus);
  // Between the last element and the first one, the browser itself has the focus.
  for (let tab = 0; tab < count + 10; tab++) await keyboard.press("Tab");
  missed.push(...(await page.evaluate(() => globalThis.notReached())).map((one) => `${name}: ${one}`));
}
assert.deepEqual(missed, []);

console.log("opening a dialog, and leaving it");
await page.goto(`${address}/#/`);
await page.getByRole("dialog").waitFor({ state: "hidden" });
await keyboard.press("g");
await keyboard.press("v");
await reach(page.getByRole("link", { name: vm, exact: true }));
await keyboard.press("Enter");
const start = page.getByRole("button", { name: "Start", exact: true });
await reach(start);
await keyboard.press("Enter");
const dialog = page.getByRole("dialog");
await dialog.waitFor();
await keyboard.press("Escape");
await dialog.waitFor({ state: "hidden" });
assert.ok(await hasFocus(start), "the focus must be where it was before the dialog");

console.log("deleting the VM");
await reach(page.getByRole("link", { name: "Hardware", exact: true }));
await keyboard.press("Enter");
await reach(page.getByRole("button", { name: `Delete ${vm}` }));
await keyboard.press("Enter");
await reach(dialog.getByRole("button", { name: `Delete ${vm}` }));
await keyboard.press("Enter");
await page.getByRole("heading", { name: "Virtual machines" }).waitFor(within(10));
await page.getByRole("link", { name: vm, exact: true }).waitFor({ state: "hidden", ...within(10) });

await browser.close();
done();

/** Runs in the page. Returns how many things can be used on it, and notes from now on which of them get the focus. */
function watchFocus() {
  const usable = () => {
    const place = document.querySelector("dialog:modal") ?? document;
    // The arrow keys lead from one radio button to the next.
    const all = place.querySelectorAll("a[href], button:enabled, input:enabled:not([type=radio]), select:enabled, textarea:enabled, summary");
    return [...all].filter((one) => one.checkVisibility({ visibilityProperty: true }));
  };
  globalThis.reached = new Set([document.activeElement]);
  if (!globalThis.notReached) document.addEventListener("focusin", ({ target }) => globalThis.reached.add(target));
  globalThis.notReached = () => usable().filter((one) => !globalThis.reached.has(one)).map((one) => one.outerHTML.slice(0, 160));
  return usable().length;
}
