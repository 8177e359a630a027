// Follows the alert about two owners to the list of copies: node standby.js ADDRESS SECRET
import assert from "node:assert/strict";
import { findingsInState } from "./axe.js";
import { accept, open } from "./browser.js";
import { done, within } from "./lab.js";

const [address, secret] = process.argv.slice(2);
const { browser, page } = await open(address);
await accept(page, address, secret);

await page.getByRole("link", { name: "Look at the copies" }).first().click(within(30));
await page.getByRole("row", { name: /depot/ }).getByText("Both sites may run it").first().waitFor(within(30));
assert.deepEqual(await findingsInState(page, "copies between sites"), []);

await browser.close();
done();
