// The network, data and account pages, by keyboard alone, on a fleet that runs network-and-data.yaml as `shop`.
// The test checks traffic and data after each part. With SCREENSHOTS=DIRECTORY, each view is saved in three variants.
// Usage: node network-and-data.js LOGIN_URL '{"part": "change" or "restore", "repository": DIRECTORY}'

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { assertAccessible, assertStaysText, MARKUP, withPage } from "./browser.js";
import { activate, choose, type } from "./keyboard.js";

const loginUrl = process.argv[2];
const { part, repository } = JSON.parse(process.argv[3]);

await withPage(loginUrl, async (page, errors) => {
  const main = page.getByRole("main");
  const dialog = page.getByRole("dialog");
  const button = (name, within = main) => within.getByRole("button", { name, exact: true });
  const press = (name, within) => activate(button(name, within));
  const see = (text, within = main) => within.getByText(text).filter({ visible: true }).first().waitFor();
  const row = (text) => main.getByRole("row").filter({ hasText: text });
  const follow = async (bar, name) => {
    const link = page.getByRole("navigation", { name: bar }).getByRole("link", { name, exact: true });
    await activate(link);
    await link.and(page.locator("[aria-current]")).waitFor();
  };
  const tab = (name) => follow("Sections", name);
  const fill = async (values, within = dialog) => {
    for (const [label, text] of Object.entries(values)) await type(within.getByLabel(label, { exact: true }), text);
  };
  const submit = async (name, values = {}) => {
    await fill(values);
    await press(name, dialog);
    await dialog.waitFor({ state: "detached" });
  };
  const check = async (name) => {
    await assertAccessible(page);
    console.log(`${(performance.now() / 1000).toFixed(1)} s: ${name}`);
    for (const variant of process.env.SCREENSHOTS ? ["dark-1280", "light-390", "light-1280"] : []) {
      const [colorScheme, width] = variant.split("-");
      await page.emulateMedia({ colorScheme });
      await page.setViewportSize({ width: Number(width), height: 720 });
      await page.screenshot({ path: `${process.env.SCREENSHOTS}/${name}-${variant}.png`, fullPage: true });
      await assertAccessible(page);
    }
  };

  async function networks() {
    await follow("Main", "Network");
    await press("Create network");
    await submit("Save", { Name: "shared", Labels: `note=${MARKUP}` });
    await assertStaysText(row("shared"));
    await check("networks");
  }

  async function allowConnection() {
    await tab("Policy");
    const allow = button("Allow shop/web to shop/db on 80/tcp");
    await activate(allow);
    await see("x-remuda.policy.egress", dialog);
    await see("environment: allow", dialog);
    await check("allow");
    await submit("Allow");
    await allow.waitFor({ state: "detached" });

    // A selector cannot contain the equals signs of MARKUP.
    await press("Add rule");
    await submit("Save", { From: "note=<img><b>x</b>", To: "tier", Ports: "53/udp, 443" });
    await see("from note=<img><b>x</b> to tier");
    await press("Remove environment[0]");
    await submit("Remove");
    await row("to tier").waitFor({ state: "detached" });
  }

  async function secretsAndConfigs() {
    await follow("Main", "Data");
    await tab("Secrets");
    await press("Change token");
    await see("shop/web", dialog);
    await submit("Save", { Value: "a new value ü" });
    await see("older version");
    await check("secrets");

    await tab("Configs");
    await press("Create config");
    await submit("Save", { Name: "page", Content: "grüße" });
    await press("Change page");
    assert.equal(await dialog.getByLabel("Content").inputValue(), "grüße");
    await fill({ Content: MARKUP });
    const colleague = await page.context().newPage();
    await colleague.goto(page.url());
    await activate(button("Change page", colleague));
    await fill({ Content: "from a colleague" }, colleague.getByRole("dialog"));
    await press("Save", colleague.getByRole("dialog"));
    await colleague.getByRole("dialog").waitFor({ state: "detached" });
    await colleague.close();
    await press("Save", dialog);
    await see("Conflict with another change", dialog);
    assert.match(await dialog.locator(".diff del").innerText(), /from a colleague/);
    assert.equal(await dialog.getByLabel("Content").inputValue(), MARKUP);
    await page.waitForFunction(() => {
      const box = (selector) => document.querySelector(selector).getBoundingClientRect();
      return box(".conflict").bottom <= box("dialog footer").top;
    });
    await check("conflict");
    await submit("Overwrite");
    errors.push(...errors.splice(0).filter((error) => !error.includes("status of 412")));
    await see("older version");
    await activate(button("Show page").first());
    await assertStaysText(dialog);
    await check("config");
    await submit("Close");
  }

  async function hooks() {
    await follow("Main", "Administration");
    await tab("Hooks");
    await press("Create hook");
    await choose(dialog.getByLabel("Service"), "shop/web");
    await choose(dialog.getByLabel("Action"), "Scale to a number");
    await fill({ Name: "one", Replicas: "1" });
    await press("Save", dialog);
    const url = await dialog.getByText("/hooks/").innerText();
    assert.equal(await page.evaluate(async (url) => (await fetch(url, { method: "POST" })).status, url), 200);
    await submit("Done");
    await see("scale to 1");
    await check("hooks");
  }

  async function backUp() {
    await follow("Main", "Data");
    await tab("Backups");
    // The fleet has no S3 server, so the browser answers this request itself.
    let variables;
    await page.route("/v1/volume-targets", (route) => {
      if (route.request().method() !== "POST") return route.continue();
      ({ variables } = route.request().postDataJSON().repository);
      return route.fulfill({ json: {} });
    });
    await press("Add target");
    await fill({ Name: "s3", Repository: "s3:https://localhost/bucket", Password: "correct horse" });
    await submit("Save", { "Access key ID": "id ", "Secret access key": "a$b #c" });
    assert.deepEqual(variables, { AWS_ACCESS_KEY_ID: "id", AWS_SECRET_ACCESS_KEY: "a$b #c" });
    await page.unroute("/v1/volume-targets");

    await press("Add target");
    await submit("Save", { Name: "disk", Repository: repository + MARKUP, Password: "correct horse" });
    await assertStaysText(main);
    await press("Back up now");
    await choose(dialog.getByLabel("Volume"), "shop_data");
    await submit("Back up");
    await press("Download");
    const [download] = await Promise.all([page.waitForEvent("download"), submit("Download")]);
    assert(readFileSync(await download.path()).includes("secrets.key"));
    await see("last backup");
    await see("succeeded", row("backup"));
    await button(/^Restore snapshot/).waitFor();
  }

  async function restoreVolume() {
    await follow("Main", "Data");
    await tab("Volumes");
    await activate(main.getByRole("link", { name: "Snapshots of shop_data" }));
    await press(/^Restore snapshot/);
    await check("restore");
    await submit("Restore");
    await see(/running|succeeded/, row(/restore/));
    await check("backups");
    await see("succeeded", row(/restore/));
  }

  async function suggestedRules() {
    await follow("Main", "Network");
    await tab("Policy");
    await choose(main.getByLabel("Stack"), "shop");
    await see("service web", row("shop/db/ingress[0]"));
    await check("policy");
    await press("Enforce");
    await submit("Enforce");
    await row("shop/db/ingress[0]").nth(1).waitFor();
    await press("Settings");
    await choose(dialog.getByLabel("If no rule matches"), "allow");
    await submit("Save");
    await row("all other containers").waitFor({ state: "detached" });
  }

  async function infrastructure() {
    await tab("Doctor");
    await fill({ "Connect to": new URL(loginUrl).host, Resolve: "db.shop.default.remuda.internal" }, main);
    await press("Run checks");
    await see("2 hosts checked");
    await check("doctor");
    await type(main.getByRole("searchbox"), "tunnel to h2");
    await see(/^ok$/, row("tunnel to h2"));

    await tab("Ingress");
    await assertStaysText(main);
    await press("Enable");
    await submit("Enable");
    await see("2 of 2 serving");
    await check("ingress");

    await tab("Encryption");
    await press("Enable");
    await submit("Enable");
    await button("Rotate keys").waitFor();
    await check("encryption");
  }

  async function readOnlyUser() {
    const logIn = async (Password) => {
      // The earlier session stays open on the server.
      await page.goto("about:blank");
      await page.context().clearCookies();
      await page.goto("/account");
      await fill({ "User name": "ann", Password }, page);
      await press("Log in", page);
      await see("read-only in default");
    };
    const [first, second] = ["the first password", "the second password"];
    await logIn(first);
    await press("Change password");
    await submit("Save", { "Current password": first, "New password": second, "Repeat the new password": second });
    await logIn(second);
    await check("account");
    await press("Revoke a session of ann");
    await submit("Revoke");
    await button("Revoke a session of ann").waitFor({ state: "detached" });

    const pages = {
      Network: {
        Networks: "shared",
        Policy: "81/tcp",
        Ingress: "serving",
        Clients: "No blocks",
        Encryption: "Key epoch",
      },
      Data: { Secrets: "token", Configs: "older version", Backups: "succeeded" },
      Administration: { Hooks: "scale to 1" },
    };
    for (const [section, tabs] of Object.entries(pages)) {
      await follow("Main", section);
      for (const [name, text] of Object.entries(tabs)) {
        await tab(name);
        await see(text);
        assert.equal(await main.locator(".button:not([aria-label^='Show'])").count(), 0, `${name} offers a change`);
      }
    }
  }

  const parts = {
    change: [networks, allowConnection, secretsAndConfigs, hooks, backUp],
    restore: [restoreVolume, suggestedRules, infrastructure, readOnlyUser],
  };
  await page.goto(loginUrl);
  for (const step of parts[part]) await step();
});
