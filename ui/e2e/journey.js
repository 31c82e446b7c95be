// What an operator does in the UI, on a fleet with the hosts h1 and h2 and the catalog in ./catalog.
// Usage: node journey.js LOGIN_URL READ_ONLY_KEY

import assert from "node:assert/strict";
import { assertStaysText, MARKUP, openOverview, withPage } from "./browser.js";

const [loginUrl, readOnlyKey] = process.argv.slice(2);

await withPage(loginUrl, async (page) => {
  const main = page.getByRole("main");
  const dialog = page.getByRole("dialog");
  const button = (name, within = main) => within.getByRole("button", { name, exact: true });
  const link = (name, within = main) => within.getByRole("link", { name, exact: true }).first();
  // The previous page stays until the next one is rendered, and can have the same texts and buttons.
  const open = async (name, within = main) => {
    await link(name, within).click();
    await main.getByRole("heading", { name, exact: true, level: 1 }).waitFor();
  };
  const section = (name) => open(name, page.getByRole("navigation", { name: "Main" }));
  const tab = (name) => link(name, page.getByRole("navigation", { name: "Sections" })).click();
  const see = (text, within = main) => within.getByText(text).first().waitFor();
  const submit = async (name) => {
    await button(name, dialog).click();
    await dialog.waitFor({ state: "detached" });
  };
  const healthyRows = main.getByRole("row").filter({ has: page.getByText("healthy", { exact: true }) });
  const step = async (name, work) => {
    await work();
    console.log(`${(performance.now() / 1000).toFixed(1)} s: ${name}`);
  };

  await step("log in", () => openOverview(page, loginUrl, "web UI"));

  await step("install from the catalog", async () => {
    await section("Catalog");
    await main.getByRole("searchbox").fill("greeter");
    await assertStaysText(main);
    await main.getByRole("link", { name: /Greeter/ }).click();
    await assertStaysText(main.locator(".readme"));
    await main.getByLabel("Greeting").fill(MARKUP);
    await button("Review and install").click();
    await see("create", dialog);
    await submit("Install");
    await see("1 of 1 replica healthy");
  });

  await step("scale", async () => {
    await open("web");
    await assertStaysText(main.locator(".facts"));
    await button("Scale").click();
    await dialog.getByLabel("Replicas").fill("2");
    await page.keyboard.press("Enter");
    await healthyRows.nth(1).waitFor();
  });

  await step("read logs", async () => {
    await tab("Logs");
    await see("greeter-web-2 release 1", main.getByRole("log"));
    await assertStaysText(main.getByRole("log"));
  });

  await step("open a shell", async () => {
    await tab("Shell");
    const screen = main.locator(".xterm-rows");
    await see(/[#$]/, screen);
    await page.keyboard.type("printf '\\033[38;2;1;200;3manswer-%s\\n' $((6 * 7))\n");
    await see("answer-42", screen);
    const color = () =>
      getComputedStyle(
        [...document.querySelectorAll(".xterm-rows span")].find((span) => span.textContent.includes("answer-42")),
      ).color;
    assert.equal(await page.evaluate(color), "rgb(1, 200, 3)", "the terminal has its styles under the policy");
    await page.keyboard.type("exit 3\n");
    await see("The shell exited with code 3.");
  });

  await step("upgrade", async () => {
    await open("greeter");
    await link("Upgrade to 2.0.0").click();
    assert.equal(await main.getByLabel("Greeting").inputValue(), MARKUP);
    await main.getByLabel("Keep the old containers").check();
    await button("Review and upgrade").click();
    await see("release 2", dialog);
    await submit("Upgrade");
    await see("web is upgraded and waits for confirmation.");
    await open("web");
    await tab("Revisions");
    await see("release 2", main.locator(".diff ins"));
    await see("release 1", main.locator(".diff del"));
  });

  await step("roll back", async () => {
    await tab("Summary");
    await see("echo release 2", main.locator(".facts"));
    await button("Roll back").click();
    await submit("Roll back");
    await see("echo release 1", main.locator(".facts"));
    await see(/^healthy$/, main.locator(".page-header"));
  });

  await step("edit the Compose file", async () => {
    await open("greeter");
    await tab("Compose file");
    const editor = main.getByRole("textbox", { name: "Compose file" });
    await editor.click();
    await page.keyboard.press("Control+End");
    await page.keyboard.insertText("\nno_such_key: 1");
    await see("no_such_key", main.locator(".cm-lintRange-error"));
    await page.keyboard.press("Control+z");
    await see(/^Valid$/);
    await button("Review changes").click();
    await see("The stack is up to date.", dialog);
    await submit("Cancel");
  });

  await step("drain a host", async () => {
    await section("Hosts");
    await assertStaysText(main);
    await open("h2");
    await see("greeter-web-");
    await button("Drain").click();
    await see("moves to h1", dialog);
    await submit("Drain");
    await see("The host is drained.");
    await page.keyboard.press("/");
    await dialog.getByRole("combobox").fill("h1");
    await dialog.getByRole("option", { name: "h1 Host" }).waitFor();
    await page.keyboard.press("Enter");
    await healthyRows.nth(1).waitFor();
  });

  await step("open the other pages", async () => {
    await tab("Statistics");
    await main.locator(".chart canvas").first().waitFor();
    await section("Service map");
    await see("Service map");
    await section("Administration");
    await tab("Audit log");
    await see("service.scale");
    await page.goto("/admin/backups?q=greeter");
    await page.waitForURL("/data/backups?q=greeter");
    await see("Volumes, their backups");
  });

  await step("controls follow the role", async () => {
    // A slow browser must have closed its streams before the server ends the session and resets them.
    await page.evaluate(() => {
      const send = window.fetch;
      window.fetch = (url, init) => {
        const response = send(url, init);
        const end = performance.now() + 1500;
        while (url === "/v1/logout" && performance.now() < end);
        return response;
      };
    });
    await button("Log out", page).click();
    await see("Log in to Remuda");
    await page.goto("/stacks/greeter/services/web");
    await button("Use an API key").click();
    await main.getByLabel("API key").fill(readOnlyKey);
    await button("Log in").click();
    await link("Logs").waitFor();
    assert.equal(await button("Scale").or(button("Restart")).or(link("Shell")).or(link("Edit")).count(), 0);
  });
});
