import { expect, test } from "vitest";
import type { Service, StatusSeverity } from "../api/types";
import { containerState, hostState, serviceState, stackState, withoutFinished } from "./states";

const state = (fields: Partial<Service>) =>
  serviceState({ kind: "replicated", state: "active", desired: 2, running: 0, healthy: 0, ...fields } as Service);

test("a service is healthy only if all replicas are", () => {
  expect([2, 1, 0].map((healthy) => state({ healthy, health: "unhealthy" }))).toEqual(["healthy", "degraded", "down"]);
});

test("a service without containers by design is not a problem", () => {
  expect(state({ desired: 0, scaling: { is_asleep: true } })).toBe("sleeping");
  expect(state({ desired: 0, completed: 0, scaling: { schedule: "0 3 * * *" } })).toBe("scheduled");
  expect(state({ completed: 2 })).toBe("complete");
  expect(state({ health: "healthy" })).toBe("complete");
});

test("a failure outranks availability and an earlier health result", () => {
  expect(hostState({ state: "dead", availability: "drain" })).toBe("dead");
  expect(containerState({ state: "failed", health: "healthy" })).toBe("failed");
});

test("finished jobs do not degrade a stack, but a problem does", () => {
  const stack = { name: "shop", services: 2, desired: 2, running: 1, healthy: 1, state: "active" } as const;
  const given = (severity: StatusSeverity) =>
    stackState(withoutFinished(stack, { stack_list: [{ ...stack, severity }] }));
  expect([given("ok"), given("warning"), stackState(withoutFinished(stack))]).toEqual([
    "healthy",
    "degraded",
    "degraded",
  ]);
});
