// Takes each step between two sites in their consoles: node standby.js ADDRESS SECRET
import assert from "node:assert/strict";
import { findingsInState } from "./axe.js";
import { accept, newProfile, open } from "./browser.js";
import { done, ev, lab, within } from "./lab.js";

const [address, secret] = process.argv.slice(2);
const { browser, page: office } = await open(address);
const depot = await (await newProfile(browser)).newPage();
for (const page of [office, depot]) page.setDefaultTimeout(within(60).timeout);
await accept(office, address, secret);
await accept(depot, ...(await ev("h3", "user-add bert --role administrator")).link.split("/#/invitation/"));

const go = (page, place) => page.goto(new URL(`/#/${place}`, page.url()).href);
const press = (page, name) => page.getByRole("button", { name, exact: true }).last().click();
const sees = (page, text) => page.getByText(text).first().waitFor();
const looked = new Set();
async function look(page, name) {
  if (!looked.has(name)) assert.deepEqual(await findingsInState(page, name), []);
  looked.add(name);
}

async function link(source, standby, name) {
  await press(source, "Add a standby site");
  await source.getByLabel("Name of the standby site").fill(` ${name} `);
  await press(source, "Make the token");
  await sees(source, "shown only once");
  const [token, pool, addresses] = await source.locator("dialog code").allInnerTexts();
  await look(source, "token of a standby site");
  await press(source, "Close");
  await press(standby, "Keep copies of another pool");
  await standby.getByLabel("Name of the other pool").fill(pool);
  await standby.getByLabel("Addresses").fill(addresses);
  await standby.getByLabel("Token").fill(`${token} `);
  await standby.getByLabel("Minutes").fill("0.2");
  await standby.getByLabel("Networks").fill("plant = none");
  await press(standby, "Check and begin");
  await sees(standby, "has no network none");
  await look(standby, "settings of copies");
  await standby.getByLabel("Networks").fill("");
  await press(standby, "Check and begin");
  for (const page of [source, standby]) await sees(page, /Current/);
}

async function failOver(source, host, standby) {
  await press(source, "Hand VMs over");
  await look(source, "hand-over to a site");
  await press(source, "Shut down and hand over");
  await press(source, "Close");
  await lab(`exec ${host} -- ev vm-force-off shop --wait`);
  await source.getByRole("row", { name: /Handed over/ }).waitFor();
  await press(standby, "Start copies here");
  await press(standby, "Start the VMs");
  await sees(standby, "May run on this site");
}

console.log("the setup");
for (const page of [office, depot]) await go(page, "backups/standby");
await link(office, depot, "depot");
await sees(office, /Last request .* ago/);
await look(depot, "copies between sites");
for (const page of [office, depot]) await go(page, "");
await sees(office, /1 can start on depot, at most .* old/);
await sees(depot, "This site has 1 copy for a failover.");
await look(office, "forecast with a standby site");
await look(depot, "overview of a standby site");

console.log("a planned failover, and the way back");
for (const page of [office, depot]) await go(page, "backups/standby");
await failOver(office, "h1", depot);
await press(depot, "Fail back");
await look(depot, "steps of a failback");
await link(depot, office, "office");
await failOver(depot, "h3", office);
await office
  .getByRole("row", { name: /From depot/ })
  .getByRole("button", { name: "End" })
  .click();
await press(office, "End the link");
await press(office, "Close");

console.log("a disaster needs a confirmation, and a conflict needs a choice");
await lab("exec h1 -- ev vm-force-off shop --wait");
await depot.getByRole("row", { name: /from office.*Current/ }).waitFor();
await press(depot, "Start copies here");
await depot.getByLabel("The other site").selectOption("Is lost");
await sees(depot, /its copy from office is .* old/);
assert.ok(await depot.getByRole("button", { name: "Start the VMs" }).isDisabled());
await depot.getByLabel("To confirm").fill("Off");
await look(depot, "start after a disaster");
await press(depot, "Start the VMs");
await go(office, "");
await sees(office, "Two sites claim shop.");
await office.getByRole("link", { name: "Look at the copies" }).first().click();
await press(office, "Choose a site");
await look(office, "conflict between sites");
await press(office, "Give way");
await sees(office, "The conflict is over.");
await sees(depot, "May run on this site");

await browser.close();
done();
