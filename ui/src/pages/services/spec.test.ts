import { expect, test } from "vitest";
import type { ServiceSpec } from "../../api/types";
import { limitsOf, looksSecret, mountsOf, networksOf } from "./spec";

test("each mount is listed once, with secrets and the image's volumes", () => {
  const mounts = [
    { kind: "bind", source: "/etc/app", target: "/conf", read_only: true },
    { kind: "volume", source: "", target: "/cache" },
  ];
  const spec = { engine: { mounts }, secrets: [{ source: "db", target: "/run/secrets/db" }] } as ServiceSpec;
  expect(mountsOf(spec, ["/cache", "/data"]).map(({ target, type }) => `${target}: ${type}`)).toEqual([
    "/conf: bind, read-only",
    "/cache: anonymous volume",
    "/run/secrets/db: secret",
    "/data: anonymous volume",
  ]);
});

test("defaults are spelled out", () => {
  expect([networksOf({}), networksOf({ network_mode: "host" })]).toEqual([["default"], ["The host's network"]]);
  expect(limitsOf({})).toEqual({ CPU: "No limit", Memory: "No limit", Processes: "No limit" });
});

test("a password is recognised by its name or in a URL", () => {
  const variables = { DB_PASSWORD: "x", DB: "postgres://ann:x@db/shop", SITE: "http://shop:80/@ann" };
  expect(Object.entries(variables).map(looksSecret)).toEqual([true, true, false]);
});
