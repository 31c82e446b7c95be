// Operates a page with key presses only. Playwright's own `press` and `fill` set the focus by script, so they also
// succeed on a control that a keyboard user cannot reach.

import assert from "node:assert/strict";

/** More than one round through any page. */
const TABS_MAX = 200;

/** Runs in the page. Returns the key that moves the focus towards `element`, or nothing if it has the focus. */
function keyTowards(element) {
  // The editor is in a shadow root.
  const { activeElement, host = element } = element.getRootNode();
  if (element === activeElement) return undefined;
  const isBehind = document.activeElement.compareDocumentPosition(host) & Node.DOCUMENT_POSITION_PRECEDING;
  return isBehind ? "Shift+Tab" : "Tab";
}

/** Waits until the locator `control` is visible and enabled, and presses Tab or Shift+Tab until it has the focus. */
export async function reach(control) {
  const page = control.page();
  await control.and(page.locator(":not(:disabled)")).waitFor();
  for (let presses = 0; presses < TABS_MAX; presses++) {
    const key = await control.evaluate(keyTowards);
    if (!key) return;
    await page.keyboard.press(key);
  }
  assert.fail(`the Tab key does not reach ${control}`);
}

/** Follows a link or presses a button. A checkbox needs the key "Space". */
export async function activate(control, key = "Enter") {
  await reach(control);
  await control.page().keyboard.press(key);
}

/** Replaces the text of a field. The text arrives like a paste, so an editor does not indent it. */
export async function type(control, text) {
  await activate(control, "Control+a");
  const { keyboard } = control.page();
  await (text ? keyboard.insertText(text) : keyboard.press("Delete"));
}

/** Selects the option with this label in a drop-down list. */
export async function choose(control, label) {
  await control.getByRole("option", { name: label, exact: true }).waitFor({ state: "attached" });
  await activate(control, "Home");
  for (const option of await control.locator("option:enabled").all()) {
    // A list whose value is in the URL shows the former option until the router has rendered the change.
    await option.and(control.locator(":checked")).waitFor({ state: "attached" });
    if ((await option.evaluate((element) => element.label)) === label) return;
    await control.page().keyboard.press("ArrowDown");
  }
  assert.fail(`the arrow keys do not select "${label}" in ${control}`);
}
