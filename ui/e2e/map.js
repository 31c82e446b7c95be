// Uses the service map by keyboard, on the fleet of tests/tests/scenarios/resource_stats/map.rs.

import assert from "node:assert/strict";
import { withPage } from "./browser.js";

const [loginUrl] = process.argv.slice(2);

await withPage(loginUrl, async (page) => {
  const map = page.getByRole("application", { name: "Service map" });
  const details = page.getByRole("complementary", { name: "Details" });
  const item = (name) => map.getByRole("button", { name });
  const focused = () => page.evaluate(() => document.activeElement.dataset.mapItem);

  await page.goto(loginUrl);
  await page.getByRole("link", { name: "Service map" }).first().click();

  // Both revisions get traffic while one of two replicas is replaced.
  await item(/^shop\/api, updating.*revision 1 gets [1-9].*revision 2 gets [1-9]/).press("Enter");
  await details.getByText("Revision 2").waitFor();
  await page.keyboard.press("Escape");

  await item(/^shop\/worker,/).focus();
  await page.keyboard.press("ArrowRight");
  assert.equal(await focused(), "shop/worker>shop/web");
  await item(/^shop\/worker to shop\/web, failing/).press("Enter");
  await details.getByText("The network delivers this packet").waitFor();
  await details.getByRole("button", { name: "Send a real packet" }).press("Enter");
  await details.getByText(/Real packet: .*refused/i).waitFor();
  // Only the button that says so sends a packet.
  const traced = page.waitForRequest(/\/v1\/trace\?/);
  await details.getByRole("button", { name: "Trace again" }).press("Enter");
  assert.doesNotMatch((await traced).url(), /live=true/);
  await page.keyboard.press("Escape");
  await details.waitFor({ state: "hidden" });
  assert.equal(await focused(), "shop/worker>shop/web");

  await item(/^ops\/tool to shop\/api, denied by policy/).press("Enter");
  await page.reload();
  await details.getByText("dropped", { exact: true }).waitFor();
  await details.getByText("Rule: networks").waitFor();

  await item(/^Outside clients to shop\/api/).press("Enter");
  await details.getByText("delivered", { exact: true }).waitFor();

  // The timeline ends with all traffic on the new revision.
  await item(/^shop\/api, active, 2 of 2 healthy$/).press("Enter");
  await details.getByRole("region", { name: "Traffic by revision" }).getByText("100%").waitFor();
});
