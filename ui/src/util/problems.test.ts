import { expect, test } from "vitest";
import type { StatusProblem } from "../api/types";
import { byCause, problemsOf, unreadNotice, withProblems } from "./problems";

function problem(kind: string, object: string, caused_by?: string): StatusProblem {
  return { id: `${kind}:${object}`, kind, object, caused_by, severity: "warning", area: "", message: "", fix: "" };
}

const ALL = [
  problem("service-down", "shop/db", "host-dead:h2"),
  problem("container-ejected", "shop/web", "not listed"),
  problem("host-dead", "h2"),
];

test("effects are grouped below their root cause", () => {
  const groups = byCause(ALL).map(({ root, effects }) => [root, ...effects].map(({ object }) => object));
  expect(groups).toEqual([["h2", "shop/db"], ["shop/web"]]);
});

test("an object with a problem is not healthy", () => {
  const states = [problemsOf(ALL, "shop/web"), problemsOf(ALL, "shop", true), problemsOf(ALL, "sho", true)];
  expect(states.map((problems) => withProblems("healthy", problems))).toEqual(["degraded", "degraded", "healthy"]);
  expect(withProblems("updating", ALL)).toBe("updating");
});

test("a list that failed to load is not shown as free of problems", () => {
  expect(unreadNotice({ status: 500, message: "internal error" })).toMatch(/may be missing.*internal error$/);
  expect([unreadNotice(null), unreadNotice({ status: 0, message: "unreachable" })]).toEqual([undefined, undefined]);
});
