// Deploys, changes, breaks and rolls back a service by keyboard alone. The fleet has the ingress, h1 and a drained h2.
// Usage: node release.js LOGIN_URL

import assert from "node:assert/strict";
import { assertAccessible, assertStaysText, MARKUP, withPage } from "./browser.js";
import { activate, type } from "./keyboard.js";

const [loginUrl] = process.argv.slice(2);

const PROGRAM = `
  const { NOTE, MODE = "live" } = process.env;
  if (MODE !== "live") {
    console.log("\\x1b[91munknown mode\\x1b[0m " + MODE);
    process.exit(3);
  }
  console.log("\\x1b[34m" + NOTE + "\\x1b[0m");
  require("http").createServer((_, response) => response.end(NOTE)).listen(80);`;

const FILE = `services:
  web:
    image: localhost/shop:1
    command: ${JSON.stringify([process.execPath, "-e", PROGRAM])}
    environment: {NOTE: '${MARKUP}', DB_PASSWORD: hunter2, LINES: "a\\r\\n$$b", OLD: x}
    ports: ["8080:80"]
    networks: {front: {aliases: [store]}}
    configs: [{source: motd, target: /run/secrets/motd}]
    stop_grace_period: 1s
    deploy:
      resources: {limits: {cpus: "1.5", memory: 512M}}
      update_config: {failure_action: pause}
    x-remuda: {http: [{host: shop.test, path: /cart, tls: false}], drain_timeout_ms: 0}
  cache:
    command: [sleep, "1000"]
    deploy: {placement: {constraints: [node.labels.disk == ssd]}}
networks: {front: {}}
configs: {motd: {content: hello}}
`;

await withPage(loginUrl, async (page, errors) => {
  const [main, dialog] = [page.getByRole("main"), page.getByRole("dialog")];
  const control = (role, name, within = main) => within.getByRole(role, { name, exact: true }).first();
  const press = (name, within) => activate(control("button", name, within));
  const follow = (name, within) => activate(control("link", name, within));
  const open = async (name, within, heading = name) => {
    await follow(name, within);
    await main.getByRole("heading", { name: heading, exact: true, level: 1 }).waitFor();
  };
  const section = (name) => open(name, page.getByRole("navigation", { name: "Main" }));
  const card = (title) => main.locator(".card", { has: page.getByRole("heading", { name: title }) });
  const see = (text, within = main) => within.getByText(text).first().waitFor();
  const submit = async (name) => {
    await press(name, dialog);
    await dialog.waitFor({ state: "detached" });
  };
  const isHealthy = () => see(/^healthy$/, main.locator(".page-header"));
  const storedSpec = async () => (await page.request.get("/v1/stacks/shop/spec")).json();
  const addVariable = async (name, value) => {
    await press("Add variable");
    await page.keyboard.type(name);
    await type(main.getByLabel(`Value of ${name}`).last(), value);
  };

  // Deploy a stack.
  await page.goto(loginUrl);
  await open("New stack");
  await type(main.getByLabel("Stack name"), "shop");
  await type(control("textbox", "Compose file"), FILE);
  await page.keyboard.press("Escape");
  await press("Review changes");
  await submit("Apply");
  await open("web");
  await isHealthy();

  // The service shows its settings.
  await assertStaysText(card("Variables"));
  assert.equal(await main.getByText("hunter2").count(), 0);
  await press("Show all values");
  await see("hunter2");
  await see("/run/secrets/motd", card("Mounts"));
  await see("front, also as store", card("Networks"));
  await see(/1.5 cores.*512 MiB/, card("Limits"));
  assert.equal(await control("link", "http://shop.test/cart").getAttribute("href"), "http://shop.test/cart");
  await assertAccessible(page);

  // The form changes what was edited, and nothing else.
  const expected = await storedSpec();
  await follow("Edit");
  await type(main.getByLabel("Image"), "Not/An/Image!");
  await type(control("spinbutton", "Replicas"), "2");
  await press("Remove OLD");
  await addVariable("MODE", "live");
  await press("Review changes");
  await see("is not an image name", main.getByRole("alert"));
  assert.match(errors.pop(), /status of 422/);
  await assertStaysText(main.locator("form"));
  await assertAccessible(page);
  await type(main.getByLabel("Image"), "localhost/shop:2");
  await press("Review changes");
  await see(/MODE: +"live".*OLD: +\(removed\).*localhost\/shop:2/, dialog);
  await assertAccessible(page);
  assert.deepEqual(await storedSpec(), expected);
  await submit("Apply");
  const { web } = expected.services;
  [web.image, web.mode.replicas, web.environment.MODE] = ["localhost/shop:2", 2, "live"];
  delete web.environment.OLD;
  assert.deepEqual(await storedSpec(), expected);
  await see("localhost/shop:2", main.locator(".page-header"));
  await isHealthy();

  // A container's page has its placement, a link to its port, and its log.
  await open("shop-web-1");
  await see("h2 is drained.", card("Placement"));
  await assertAccessible(page);
  const portUrl = await control("link", "8080→80").getAttribute("href");
  await follow("Logs");
  await assertStaysText(main.getByRole("log"));
  await assertAccessible(page);
  // The service has no health check, so a replica may not listen yet.
  const get = (tries) =>
    fetch(portUrl).catch((error) => (tries ? page.waitForTimeout(200).then(() => get(tries - 1)) : assert.fail(error)));
  assert.equal(await (await get(100)).text(), MARKUP);

  // A release fails, and its problem leads to the cause.
  await open("web");
  await follow("Edit");
  await type(main.getByLabel("Value of MODE"), MARKUP);
  await press("Review changes");
  await submit("Apply");
  await section("Overview");
  const problem = (text) => card("Problems").getByRole("listitem").filter({ hasText: text });
  await see("exited with code 3: unknown mode <img", card("Problems"));
  await problem("its update is paused").waitFor();
  await assertAccessible(page);
  await open("Read the logs", problem("its update is paused"), "web");
  const cause = main.getByRole("log").getByText("unknown mode", { exact: true }).first();
  assert.equal(await cause.evaluate((span) => getComputedStyle(span).color), "rgb(255, 85, 85)");
  await assertStaysText(main.locator(".notice"));
  await assertAccessible(page);

  // Roll back.
  await press("Roll back");
  await submit("Roll back");
  await follow("Summary");
  await see("live", card("Variables"));
  await see("2/2", card("Replicas"));
  assert.deepEqual(await storedSpec(), expected);

  // A pending container says what it needs, and leads to a new host.
  await section("Overview");
  await open("Open shop/cache", main, "cache");
  await open("shop-cache-1");
  await see("No host qualifies: h2 is drained, and h1 lacks label disk=ssd.");
  await see("To schedule it, add label disk=ssd");
  await assertAccessible(page);
  await open("Open hosts", main, "Hosts");
  await press("Add host");
  await see(/^echo \S+ \| remuda join \S+ --token-file -$/, dialog);
  await assertAccessible(page);
});
