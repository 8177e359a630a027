// Lets the pool master end a job with an error, and looks for that error on the page.
import { mkdirSync, writeFileSync } from "node:fs";
import { ev, lab } from "./lab.js";

/** `begin` sends the form. `host` is any host that runs. The page has no open dialog afterwards. */
export async function letFail(page, name, begin, host = "h1") {
  console.log(`the job fails: ${name}`);
  const { master } = await ev(host, "pool-show");
  const jobs = await ev(master, "job-list");
  // Otherwise the failpoint could end an earlier job.
  for (const job of jobs.filter((job) => job.state === "under-way")) await ev(master, `job-show ${job.number} --wait`);
  const number = (jobs.at(-1)?.number ?? 0) + 1;
  const folder = (await lab(`exec ${master} -- printenv EVENKEEL_FAILPOINTS`)).trim();
  mkdirSync(folder, { recursive: true });
  writeFileSync(`${folder}/JobFails`, "");
  await begin();
  await page.getByText(`Failed. A test has ended job ${number}.`).first().waitFor();
  await page.keyboard.press("Escape");
  await page.getByRole("dialog").waitFor({ state: "hidden" });
  await dismissAll(page);
}

export function dismissAll(page) {
  return page.getByRole("button", { name: "Dismiss job" }).evaluateAll((buttons) => buttons.forEach((button) => button.click()));
}
