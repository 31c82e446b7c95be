import { expect, test } from "vitest";
import { listEntries } from "./blockList";

test("a block list loses its comments, blank lines and counts", () => {
  const text = "\ufeff; DROP\r\n\r\n203.0.113.0/24 ; SBL1\r\n# netset\n198.51.100.7\t9\nfc00::/7#x";
  expect(listEntries(text)).toEqual(["203.0.113.0/24", "198.51.100.7", "fc00::/7"]);
});

test("a second address stays in its entry, so that the server rejects it", () => {
  expect(listEntries("192.0.2.1 192.0.2.2")).toEqual(["192.0.2.1 192.0.2.2"]);
});
