// Deploys a file and edits it by keyboard, across a change of the running stack and the end of the session.
// Usage: node editor.js LOGIN_URL API_KEY

import assert from "node:assert/strict";
import { assertAccessible, assertStaysText, MARKUP, withPage } from "./browser.js";
import { activate, type } from "./keyboard.js";

const [loginUrl, apiKey] = process.argv.slice(2);

const FILE = `# The notes of the team. ${MARKUP}
services:
  web:
    command: [sleep, "1000"] # stands in for a server
    environment:
      GREETING: \${GREETING}
    secrets: [token]
secrets:
  token: {environment: TOKEN}`;
const EDITED = FILE.replace("1000", "2000");

await withPage(loginUrl, async (page, errors) => {
  const [main, dialog] = [page.getByRole("main"), page.getByRole("dialog")];
  const editor = main.getByRole("textbox", { name: "Compose file" });
  const variables = main.getByLabel("Variables");
  const link = (name) => main.getByRole("link", { name, exact: true }).first();
  const shown = async () => {
    await editor.waitFor();
    return (await editor.locator(".cm-line").allTextContents()).join("\n");
  };
  // Over a selection, Chromium would copy its colour to a style attribute, which the content security policy rejects.
  const write = (text) => type(editor, "").then(() => type(editor, text));
  const applyAndReopen = async () => {
    await activate(main.getByRole("button", { name: "Review changes" }));
    const plan = await dialog.getByRole("list", { name: "Plan" }).innerText();
    await assertAccessible(page);
    await activate(dialog.getByRole("button", { name: "Apply" }));
    await page.waitForURL("/stacks/notes");
    await activate(link("Compose file"));
    return plan;
  };
  const logInAgain = async () => {
    await page.context().clearCookies();
    // The page reconnects, and gets a 401.
    await page.evaluate(() => document.dispatchEvent(new Event("visibilitychange")));
    await activate(page.getByRole("button", { name: "Use an API key" }));
    await type(page.getByLabel("API key"), apiKey);
    await page.keyboard.press("Enter");
  };

  await page.goto(loginUrl);
  await page.goto("/deploy");
  await type(main.getByLabel("Stack name"), "notes");
  await write(FILE);
  await type(variables, "GREETING=hello\nTOKEN=planted");
  await applyAndReopen();
  assert.equal(await shown(), FILE);
  assert.equal(await variables.inputValue(), "GREETING=hello");
  await assertStaysText(editor);

  await write(EDITED);
  await logInAgain();
  await main.getByText("Your draft was restored.").waitFor();
  assert.equal(await shown(), EDITED);
  assert.doesNotMatch(await applyAndReopen(), /secrets|environment/);
  assert.equal(await shown(), EDITED);
  assert.equal(await page.evaluate(() => sessionStorage.length), 0);

  await activate(link("Open the running stack"));
  await main.getByText("does not replace the stored file").waitFor();
  const running = await shown();
  assert.doesNotMatch(running, /planted|update_config/);
  await write(running.replace("hello", "goodbye"));
  await applyAndReopen();
  await activate(main.getByText("The running stack has changed"));
  assert.match(await main.locator(".drift ins").innerText(), /GREETING: goodbye/);
  assert.equal(await shown(), EDITED);
  await assertAccessible(page);

  await activate(main.getByRole("button", { name: "Undo deployment" }));
  assert.match(await dialog.getByRole("list", { name: "Plan" }).innerText(), /command: .*2000.*1000/s);
  await dialog.getByText(/this reverts a change by .*environment\.GREETING/).waitFor();
  await assertAccessible(page);
  await activate(dialog.getByRole("button", { name: "Roll back" }));
  await page.getByText("Rolling back notes").waitFor();
  await page.waitForURL("/stacks/notes");
  await activate(link("Compose file"));

  const read = (path) => page.evaluate(async (url) => (await fetch(url)).json(), `/v1/stacks/notes/${path}`);
  await type(variables, 'A=1\nB="open');
  await main.getByText("Line 2: a quote is not closed").waitFor();
  await type(variables, "");
  const buffer = Buffer.from('export GREETING="it\'s \\"\\$5\\" #1\\r\\n\\\\ " # a comment\r\n');
  await main.getByLabel("Add a .env file").setInputFiles({ name: ".env", mimeType: "text/plain", buffer });
  await main.getByText("# a comment").waitFor();
  for (const comment of ["# Uploaded.", "# Read back from the server."]) {
    await write(`${comment}\n${EDITED}`);
    await applyAndReopen();
    assert.equal((await read("spec")).services.web.environment.GREETING, 'it\'s "$5" #1\r\n\\ ');
  }

  await write(`# Mine.\n${EDITED}`);
  const source = { ...(await read("source")).source, text: `# Theirs.\n${EDITED}` };
  const deploy = (request) =>
    page.evaluate(
      async ([key, body]) => {
        const headers = { Authorization: `Bearer ${key}`, "Content-Type": "application/json" };
        return (await fetch("/v1/stacks/notes", { method: "PUT", credentials: "omit", headers, body })).json();
      },
      [apiKey, JSON.stringify(request)],
    );
  const spec = await read("spec");
  await deploy({ spec, source });
  await activate(main.getByRole("button", { name: "Review changes" }));
  await dialog.getByRole("alert").getByText("Conflict with another change").waitFor();
  await dialog.locator("del").getByText("# Theirs.").waitFor();
  await assertAccessible(page);
  await activate(dialog.getByRole("button", { name: "Apply" }));
  assert.equal((await read("source")).source.text, source.text);
  await dialog.getByLabel("Overwrite the other change").check();
  await activate(dialog.getByRole("button", { name: "Apply" }));
  await page.waitForURL("/stacks/notes");
  assert.equal((await read("source")).source.text, `# Mine.\n${EDITED}`);

  // The caller checks this value in the container.
  await activate(link("Compose file"));
  await type(variables, "GREETING=goodbye");
  await applyAndReopen();
  const { warnings } = await deploy({ spec, dry_run: true });
  assert.match(warnings.join("\n"), /this reverts a change by .*environment\.GREETING/);
  errors.push(...errors.splice(0).filter((error) => !error.includes("status of 401")));
});
