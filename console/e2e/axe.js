// Looks for what keeps people with disabilities from using a page. If EVENKEEL_SCREENSHOTS names a folder, it gets a picture of all that is looked at.
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { pages, SLOW } from "./pages.js";

const axe = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");
const pictures = process.env.EVENKEEL_SCREENSHOTS;

/** With EVENKEEL_WRITE_REFERENCE, these states replace their pictures in the manual. */
const IN_MANUAL = { "the files of a backup": "files", schedules: "schedules" };

/** A phone and a desk, dark and light. The last one is that of a new page. */
const LOOKS = [[390, "dark"], [390, "light"], [1280, "dark"], [1280, "light"]];

/** What is wrong on the page as it is now, in words. */
export async function findings(page) {
  await page.evaluate(axe);
  const { violations } = await page.evaluate(() => globalThis.axe.run(document, { runOnly: ["wcag2a", "wcag2aa", "wcag21aa", "wcag22aa", "best-practice"] }));
  return violations.flatMap((one) => one.nodes.map((node) => `${one.id}: ${one.help}: ${node.target.join(" ")}: ${node.html.slice(0, 160)}`));
}

async function show(page, [width, colorScheme]) {
  await page.setViewportSize({ width, height: 800 });
  await page.emulateMedia({ colorScheme });
}

async function named(page, name, [width, colorScheme]) {
  if (pictures) await page.screenshot({ path: `${pictures}/${name.replaceAll(/\W+/g, "-")}-${width}-${colorScheme}.png` });
  if (process.env.EVENKEEL_WRITE_REFERENCE && IN_MANUAL[name] && width === 1280 && colorScheme === "light") {
    await page.screenshot({ path: `../../docs/user/pictures/${IN_MANUAL[name]}.webp`, type: "webp" });
  }
  const outside = await page.locator(".button").evaluateAll((all) => all.filter((one) => one.getBoundingClientRect().right > innerWidth).map((one) => `the button ${one.textContent} is outside of the screen`));
  return [...outside, ...(await findings(page))].map((text) => `${name}, ${width} px, ${colorScheme}: ${text}`);
}

/** The findings in a state that has no address of its own, in all looks. */
export async function findingsInState(page, state) {
  const found = [];
  for (const look of LOOKS) {
    await show(page, look);
    await page.waitForTimeout(300);
    found.push(...(await named(page, state, look)));
  }
  return found;
}

/** The same for all pages of the console. */
export async function findingsOnAllPages(page, address, vm) {
  const found = [];
  for (const look of LOOKS) {
    await show(page, look);
    for (const [name, path] of Object.entries(pages(vm))) {
      await page.goto(`${address}/${path}`);
      await page.waitForTimeout(SLOW.includes(name) ? 2000 : 300);
      found.push(...(await named(page, name, look)));
    }
  }
  return found;
}
