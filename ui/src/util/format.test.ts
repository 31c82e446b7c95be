import { expect, test } from "vitest";
import { base64, bytes, capitalize, changedPairs, matches, parsePairs, relativeTime } from "./format";

test("sizes use binary units", () => {
  expect([0, 1023, 1536, 2 ** 30].map(bytes)).toEqual(["0 B", "1,023 B", "1.5 KiB", "1 GiB"]);
});

test("times are relative in both directions", () => {
  const now = Date.parse("2026-01-10T12:00:00Z");
  const times = ["2026-01-10T11:59:30Z", "2026-01-10T11:55:00Z", "2026-01-13T12:00:00Z"];
  expect(times.map((time) => relativeTime(time, now))).toEqual(["just now", "5 min ago", "in 3 days"]);
});

test("secrets are encoded as UTF-8", () => {
  expect(base64("pässword")).toBe("cMOkc3N3b3Jk");
});

test("a filter needs all of its words", () => {
  expect([matches("shop Web", "web sh"), matches("shop web", "web db"), matches("x", "")]).toEqual([true, false, true]);
});

test("a patch leaves out the pairs that were not edited", () => {
  expect(changedPairs({ a: "1", b: "2", c: "3" }, { a: "1", b: "", d: "4" })).toEqual({ b: "", c: null, d: "4" });
});

test("pairs keep equals signs in values, and reject other lines", () => {
  expect(parsePairs("# note\nA=b=c\r\n\nB=")).toEqual({ A: "b=c", B: "" });
  expect(() => parsePairs("A")).toThrow("NAME=VALUE");
});

test("a name at the start of a sentence keeps its case", () => {
  expect(["shop-web-1 failed", "exited with code 3"].map(capitalize)).toEqual([
    "shop-web-1 failed",
    "Exited with code 3",
  ]);
});
