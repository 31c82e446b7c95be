import { afterEach, expect, test, vi } from "vitest";
import { api, isLeaderless } from "./client";

vi.mock("./environment", () => ({ environment: "default" }));

afterEach(() => {
  vi.unstubAllGlobals();
});

async function readWith(headers: Record<string, string>): Promise<boolean> {
  vi.stubGlobal("fetch", () => Promise.resolve(new Response("[]", { headers })));
  await api.get("/v1/stacks");
  return isLeaderless.get();
}

test("a stale response is reported until a current one arrives", async () => {
  expect(await readWith({ "Remuda-Stale": "true" })).toBe(true);
  expect(await readWith({})).toBe(false);
});

test("escape sequences are removed from messages, but not from a spec", async () => {
  const body = { message: "\x1b[31mred" };
  vi.stubGlobal("fetch", () => Promise.resolve(new Response(JSON.stringify(body))));
  expect(await api.get("/v1/events")).toEqual({ message: "red" });
  expect(await api.get("/v1/stacks/shop/spec")).toEqual(body);
});
