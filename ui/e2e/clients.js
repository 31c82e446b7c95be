// The page of clients and blocks, by keyboard alone. CLIENT has an open connection to `shop/web`.
// With SCREENSHOTS=DIRECTORY, the page is saved.
// Usage: node clients.js LOGIN_URL CLIENT

import assert from "node:assert/strict";
import { assertAccessible, assertStaysText, MARKUP, withPage } from "./browser.js";
import { activate, type } from "./keyboard.js";

const [loginUrl, client] = process.argv.slice(2);

await withPage(loginUrl, async (page) => {
  const main = page.getByRole("main");
  const dialog = page.getByRole("dialog");
  const row = (text) => main.getByRole("row").filter({ hasText: text });
  const press = (name, within = main) => activate(within.getByRole("button", { name, exact: true }).first());
  const submit = async (name, values = {}) => {
    for (const [label, text] of Object.entries(values)) await type(dialog.getByLabel(label, { exact: true }), text);
    await press(name, dialog);
    await dialog.waitFor({ state: "detached" });
  };

  await page.goto(loginUrl);
  await activate(page.getByRole("navigation", { name: "Main" }).getByRole("link", { name: "Network", exact: true }));
  await activate(page.getByRole("navigation", { name: "Sections" }).getByRole("link", { name: "Clients" }));

  await press(`Block ${client}`, row("shop/web"));
  await submit("Block", { Reason: MARKUP });
  await assertStaysText(row(`${client}/32`));
  assert.match(await row(`${client}/32`).innerText(), /in (\d+ min|1 h)/);

  await press("Import list");
  await submit("Save", { Name: "pasted", Networks: "# a comment\n192.0.2.0/24 ; SBL1\n\n2001:db8:bad::/48" });
  await row("pasted").getByRole("cell", { name: "2", exact: true }).waitFor();
  await assertAccessible(page);
  if (process.env.SCREENSHOTS)
    await page.screenshot({ path: `${process.env.SCREENSHOTS}/clients.png`, fullPage: true });

  for (const name of [`${client}/32`, "pasted"]) {
    await press(`Remove ${name}`);
    await submit("Remove");
    await row(name).waitFor({ state: "detached" });
  }
});
