// Both hosts have one update, whose installation fails: node upgrade.js ADDRESS SECRET
import assert from "node:assert/strict";
import { actsOn } from "./acts.js";
import { findingsInState } from "./axe.js";
import { accept, open } from "./browser.js";
import { done, within } from "./lab.js";

const [address, secret] = process.argv.slice(2);
const { browser, page } = await open(address);
const { dialog, click } = actsOn(page);
await accept(page, address, secret);
await page.goto(`${address}/#/hosts`);

console.log("the hosts show the update without being asked");
const versions = page.getByRole("region", { name: "Versions" });
await versions.getByText("1 package").nth(1).waitFor(within(300));

console.log("the page shows why the upgrade has failed");
await click("Look for upgrades");
await dialog.getByRole("button", { name: "Upgrade", exact: true }).click(within(120));
await page
  .getByText(/Failed\. h1 could not install.*system-update/)
  .first()
  .waitFor(within(180));
assert.deepEqual(await findingsInState(page, "failed upgrade"), []);

await browser.close();
done();
