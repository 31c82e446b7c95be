import { expect, test } from "vitest";
import type { Service } from "../../api/types";
import { replicasOf, scaleField } from "./scale";

const field = (scaling: Service["scaling"]) => scaleField({ scaling }, { mode: { kind: "replicated", replicas: 3 } });

test("a service without containers presets its declared count", () => {
  expect(field({ is_asleep: true })).toMatchObject({ defaultValue: 3, hint: "It is idle, and wakes with 3 replicas." });
  expect(field({ schedule: "0 3 * * *" })).toMatchObject({ defaultValue: 3, hint: "Each run has 3 replicas." });
  expect(field(undefined)).toMatchObject({ defaultValue: 3, min: 0, hint: "It has 3 replicas now." });
});

test("an autoscaled service says so, and has the limits that the server enforces", () => {
  expect(field({ min: 2, max: 8 })).toMatchObject({ defaultValue: 3, min: 2, max: 8 });
  expect(field({ min: 2, max: 8 }).hint).toContain("Autoscaling controls the count between 2 and 8");
});

test("a form without a count does not scale to zero", () => {
  expect(() => replicasOf("")).toThrow("Enter the number");
  expect(replicasOf("0")).toBe(0);
});
