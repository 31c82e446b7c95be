// Starts Chromium for the browser tests, which tests/tests/scenarios/web_ui runs against a real fleet.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { join } from "node:path";
import axe from "axe-core";
import { chromium } from "playwright-core";

/** Generous, because other tests share the machine. */
const TIMEOUT_MS = 45_000;

function findChromium() {
  const found = process.env.PATH.split(":")
    .map((directory) => join(directory, "chromium"))
    .find(existsSync);
  assert(found, "chromium is not on PATH");
  return found;
}

/** Runs `test` on a new page. It fails if the page logs an error or requests anything from another origin. */
export async function withPage(loginUrl, test) {
  const browser = await chromium.launch({
    executablePath: findChromium(),
    args: ["--disable-background-networking", "--disable-component-update", "--no-proxy-server", "--disable-gpu"],
  });
  // The fleet's own CA signs the server's certificate.
  const context = await browser.newContext({
    ignoreHTTPSErrors: true,
    baseURL: new URL(loginUrl).origin,
    reducedMotion: "reduce",
  });
  context.setDefaultTimeout(TIMEOUT_MS);
  const page = await context.newPage();
  const errors = [];
  page.on(
    "console",
    (message) => message.type() === "error" && errors.push(`${message.text()} at ${message.location().url}`),
  );
  page.on("pageerror", (error) => errors.push(error.stack));
  page.on(
    "request",
    (request) =>
      new URL(request.url()).origin === new URL(loginUrl).origin || errors.push(`requested ${request.url()}`),
  );
  try {
    await test(page, errors);
    assert.deepEqual(errors, [], "the browser reported errors");
  } catch (error) {
    const text = await page.locator("body").innerText().catch(String);
    console.error(`Browser errors: ${errors.join("\n")}\nThe page ${page.url()} shows:\n${text}`);
    throw error;
  } finally {
    await browser.close();
  }
}

/** Fails if axe-core finds a serious or critical violation in what the page shows once it has loaded. */
export async function assertAccessible(page) {
  await page.getByRole("status", { name: "Loading" }).first().waitFor({ state: "detached" });
  // The content security policy would block a script element, but does not apply to the debugger.
  if (await page.evaluate(() => !window.axe)) await page.evaluate(axe.source);
  const { violations } = await page.evaluate(() => window.axe.run({ resultTypes: ["violations"], preload: false }));
  const serious = violations
    .filter(({ impact }) => ["serious", "critical"].includes(impact))
    .flatMap(({ id, nodes }) => nodes.map(({ html, failureSummary }) => `${id}: ${html}: ${failureSummary}`));
  assert.deepEqual(serious, [], `axe-core on ${page.url()}:\n${serious.join("\n")}`);
}

/** Tests put this into names, labels, variables and logs. */
export const MARKUP = '<img src=x onerror="window.injected=1">';

/** Waits until the locator `within` shows `MARKUP` as text, and fails if it became an element anywhere. */
export async function assertStaysText(within) {
  await within.getByText(MARKUP).first().waitFor();
  const page = within.page();
  assert.equal(await page.locator(":is(main, dialog) :is(img, script, a[href^='javascript'])").count(), 0);
  assert.equal(await page.evaluate(() => window.injected), undefined);
}

/** Prints a measurement in the format that `cargo xtask bench` collects. */
export function figure(name, value, unit) {
  console.error(`\nremuda-figure: ${name}\t${value}\t${unit}`);
}

const FIRST_LOAD_MAX_BYTES = 500_000;

/** Logs in with a one-time link, and waits until the overview shows a host. */
export async function openOverview(page, loginUrl, label) {
  await page.goto(loginUrl);
  await page.locator(".host-tile").first().waitFor();
  const { elapsedMs, bytes } = await page.evaluate(() => ({
    elapsedMs: performance.now(),
    bytes: performance.getEntries().reduce((sum, entry) => sum + (entry.encodedBodySize ?? 0), 0),
  }));
  figure(`${label}: overview usable after`, (elapsedMs / 1000).toFixed(2), "s");
  figure(`${label}: first load`, Math.round(bytes / 1000), "KB");
  assert(bytes > 0 && bytes < FIRST_LOAD_MAX_BYTES, `the first load has ${bytes} bytes`);
}
