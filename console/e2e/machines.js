// A person gives two hosts an isolation address and then a quorum server, and asks for support: node machines.js ADDRESS SECRET "Q1_ADDRESS Q1_CONFIG LICENCE"
// q1 is not in the pool yet. LICENCE is a file for Example Ltd. This program runs on h2.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { appendFileSync, readFileSync } from "node:fs";
import { actsOn } from "./acts.js";
import { findingsInState } from "./axe.js";
import { accept, open } from "./browser.js";
import { done, ev, lab, within } from "./lab.js";

const OTHER_PORT = 7512;

const [address, secret, more] = process.argv.slice(2);
const [server, config, licence] = more.split(" ");
const { browser, page } = await open(address);
const { dialog, click, confirm, refused } = actsOn(page);
await accept(page, address, secret);
const found = [];
const look = async (state) => found.push(...(await findingsInState(page, state)));
const row = page.getByRole("row", { name: "q1" });

console.log("the page names the risk of an isolation address, and then says who reaches it");
await page.goto(`${address}/#/settings/machines`);
await page.getByLabel("Isolation address").fill(server);
await click("Use this address");
await dialog.getByText("both run the protected VMs, with different data").waitFor();
await look("the risk of an isolation address");
await confirm(`Use ${server}`);
await page.getByText("h1 and h2 can reach it").waitFor();

console.log("a quorum server takes the place of that address");
await page.getByLabel("Name", { exact: true }).fill("q1");
await page.getByLabel("Invitation").fill((await lab(`exec q1 -- ev-quorumd --config ${config} invite`)).trim());
await click("Add a quorum server");
await row.getByRole("cell", { name: "yes" }).waitFor();
await page.getByText("not used now").waitFor();
await click("Stop using it");
await confirm("Stop using it");
await page.getByText("not used now").waitFor({ state: "hidden" });

console.log("the quorum server gets another port, but only when it listens there");
const moved = `${server}:${OTHER_PORT}`;
await page.getByRole("combobox").selectOption("q1");
await page.getByLabel("Address and port").fill(moved);
await click("Change its address");
await refused("Nothing was changed");
await look("a quorum server that does not answer");
appendFileSync(config, `port = ${OTHER_PORT}\n`);
// The lab starts the daemon again, as a service manager does.
process.kill(Number((await lab("status")).match(/(\d+) ev-quorumd/)[1]));
await listens(OTHER_PORT);
await click("Change its address");
await row.getByText(moved).waitFor();

console.log("the file for a supporter has a part of each host");
await page.goto(`${address}/#/settings/support`);
const [download] = await Promise.all([page.waitForEvent("download"), click("Download the file")]);
const names = execFileSync("tar", ["--list", "--zstd", "--ignore-zeros", "--file", await download.path()], { encoding: "utf8" });
for (const host of ["h1", "h2"]) assert.ok(names.includes(`${host}/`), names);

console.log("only a genuine licence is accepted");
const genuine = readFileSync(licence, "utf8");
await useLicence("Dear customer");
await refused("this file is no licence");
await useLicence(genuine.replace("Example", "Other"));
await refused("somebody has changed it");
await useLicence(genuine);
await page.getByText("Example Ltd, until").waitFor();
await look("a licence, and a file for a supporter");

console.log("the quorum server leaves the pool");
await page.goto(`${address}/#/settings/machines`);
await click("Remove", row);
await confirm("Remove q1");
await row.waitFor({ state: "hidden" });
const pool = await ev("h1", "pool-show");
assert.deepEqual([pool.members.map((member) => member.name), pool.isolation ?? null], [["h1", "h2"], null]);

assert.deepEqual(found, []);
await browser.close();
done();

async function listens(port) {
  const until = Date.now() + within(30).timeout;
  while (!(await lab("exec q1 -- ss --listening --tcp --numeric")).includes(`:${port}`)) assert.ok(Date.now() < until, `q1 does not listen on port ${port}`);
}

async function useLicence(text) {
  await page.locator("input[type=file]").setInputFiles({ name: "licence.json", mimeType: "application/json", buffer: Buffer.from(text) });
  await click("Use this licence");
}
