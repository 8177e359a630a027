// What a person does on each page of the console.
import { within } from "./lab.js";

export function actsOn(page) {
  page.setDefaultTimeout(within(30).timeout);
  const dialog = page.getByRole("dialog");
  const click = (name, place = page) => place.getByRole("button", { name, exact: true }).click();
  return {
    dialog,
    click,
    /** Chooses an action in the open dialog, and closes the dialog if it stays open with notes. */
    async confirm(name) {
      await click(name, dialog);
      await page.waitForFunction(() => !document.querySelector("dialog[open]") || [...document.querySelectorAll("dialog[open] button")].some((one) => one.textContent === "Close"));
      await page.keyboard.press("Escape");
      await dialog.waitFor({ state: "hidden" });
    },
    /** Waits for the sentence that says why something was not done. */
    refused: (words) => page.getByRole("alert").filter({ hasText: words }).waitFor(),
  };
}
