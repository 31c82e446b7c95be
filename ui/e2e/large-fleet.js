// Opens the overview and the lists of a large fleet.
// Usage: node large-fleet.js LOGIN_URL HOSTS

import assert from "node:assert/strict";
import { figure, openOverview, withPage } from "./browser.js";

const [loginUrl, hostCount] = process.argv.slice(2);
const hosts = Number(hostCount).toLocaleString("en");
/** No page may grow with the fleet. */
const ELEMENTS_MAX = 3000;
const LOADS = 7;

/** The first load includes the start of the browser. These loads do not, but they also begin with an empty cache. */
async function loadAgain(page, label) {
  const devtools = await page.context().newCDPSession(page);
  const times = [];
  while (times.length < LOADS) {
    await devtools.send("Network.clearBrowserCache");
    await page.goto("/");
    await page.locator(".host-tile").first().waitFor();
    times.push(await page.evaluate(() => performance.now() / 1000));
  }
  times.sort((one, other) => one - other);
  figure(`${label}: overview in a running browser, median`, times[(LOADS - 1) / 2].toFixed(2), "s");
  figure(`${label}: overview in a running browser, slowest`, times[LOADS - 1].toFixed(2), "s");
}

await withPage(loginUrl, async (page) => {
  const label = `web UI with ${hosts} hosts`;
  await openOverview(page, loginUrl, label);
  await loadAgain(page, label);
  await page.getByText(`All ${hosts} hosts`).waitFor();
  const open = async (name, link, content) => {
    const start = performance.now();
    await link.first().click();
    await content.first().waitFor();
    figure(`${label}: ${name} usable after`, ((performance.now() - start) / 1000).toFixed(2), "s");
    const elements = await page.locator("*").count();
    assert(elements < ELEMENTS_MAX, `the ${name} has ${elements} elements`);
  };
  const section = (name) => page.getByRole("navigation", { name: "Main" }).getByRole("link", { name });
  await open("host list", section("Hosts"), page.locator(".host-containers"));
  await open("stack list", section("Stacks"), page.locator("td a.name"));
  await open("stack page", page.locator("td a.name"), page.locator("td a[href*='/services/']"));
});
