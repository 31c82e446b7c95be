import { expect, test } from "vitest";
import type { MapCounts, MapNode, Service } from "../../api/types";
import { edge, node } from "./fixtures";
import {
  edgeLabel,
  edgeState,
  extendTimelines,
  filterMap,
  mainPort,
  perSecond,
  portState,
  restingState,
  sharesOf,
  type Timelines,
} from "./model";

test("an edge shows its current problem, and not an old one", () => {
  expect(edgeState(edge("a", "b", { allowed: 9, denied: 1 }))).toBe("denied");
  expect(edgeLabel(edge("a", "b", { allowed: 1000, failed: 1 }))).toBe("1% fail");
  expect(edgeState(edge("a", "b", { allowed: 5 }, { allowed: 9, denied: 50, failed: 4 }))).toBe("active");
  expect(edgeState(edge("a", "b", {}, { allowed: 3, failed: 3 }, 600))).toBe("idle");
  expect(edgeState(edge("a", "b", {}, { denied: 3 }, 600))).toBe("blocked");
});

test("an edge to a service that is down fails, although no connection is attempted", () => {
  const quiet = { ...edge("a", "b", {}, { allowed: 3 }, 600), is_server_down: true };
  expect([edgeState(quiet), edgeLabel(quiet)]).toEqual(["failing", "server down"]);
  expect(edgeState({ ...edge("a", "b", {}, { denied: 3 }, 600), is_server_down: true })).toBe("blocked");
});

test("a new edge has a state before it has a rate", () => {
  const states = [{ allowed: 1 }, { allowed: 1, failed: 1 }, { denied: 1 }, { allowed: 1, audited: 1 }];
  expect(states.map((total) => edgeState(edge("a", "b", {}, total)))).toEqual([
    "active",
    "failing",
    "denied",
    "audited",
  ]);
});

test("rates are short", () => {
  expect([0, 0.25, 12.4, 1250, 250_000].map(perSecond)).toEqual(["0/s", "0.25/s", "12/s", "1.3k/s", "250k/s"]);
});

test("shares come from bytes if connections are long-lived, but not from health checks", () => {
  expect(
    sharesOf(node("a", { connections_per_second: 3, bytes_per_second: 9e9 }, { connections_per_second: 1 }))?.shares,
  ).toEqual([0.75, 0.25]);
  expect(sharesOf(node("a", { bytes_per_second: 1e6 }, { bytes_per_second: 3e6 }))).toEqual({
    basis: "bytes",
    shares: [0.25, 0.75],
  });
  expect(sharesOf(node("a", { bytes_per_second: 900 }, { bytes_per_second: 900 }))).toBeNull();
});

test("the timeline follows a rollout to its end and then stays", () => {
  const during = (share: number) => node("a", { connections_per_second: 1 - share }, { connections_per_second: share });
  const done = { ...during(1), revisions: during(1).revisions.slice(1) };
  const polls = [node("a", { connections_per_second: 1 }), during(0), during(0.5), done, done];
  const extend = (timelines: Timelines, one: MapNode) =>
    extendTimelines(timelines, { nodes: [one], edges: [], warnings: [] });
  expect(polls.reduce(extend, {})).toEqual({ a: { revision: 2, shares: [0, 0.5, 1] } });
});

test("the problem filter keeps both ends of a failing edge", () => {
  const edges = [edge("a", "b", { allowed: 1, failed: 1 }), edge("b", "c", { allowed: 1 })];
  const shown = filterMap({ nodes: ["a", "b", "c"].map((id) => node(id)), edges, warnings: [] }, "problems");
  expect([shown.nodes.map(({ id }) => id), shown.edges.length]).toEqual([["a", "b"], 1]);
});

test("an edge is traced on the port that has its problem", () => {
  const port = (number: number, rate: Partial<MapCounts>) => {
    const { per_second, total } = edge("a", "b", rate);
    return { protocol: "tcp", port: number, published: null, per_second, total, rule: null, trace: null };
  };
  const busy = port(80, { allowed: 50 });
  const audited = {
    ...edge("a", "b", { allowed: 51, audited: 1 }),
    ports: [busy, port(81, { allowed: 1, audited: 1 })],
  };
  expect(mainPort(audited)?.port).toBe(81);
  expect(portState(edge("a", "b", { allowed: 51, failed: 1 }), busy)).toBe("active");
});

test("a service that runs no containers by design shows why", () => {
  const state = (fields: Partial<Service>) =>
    restingState({
      ...node("a"),
      service: { state: "active", desired: 0, healthy: 0, ...fields } as MapNode["service"],
    });
  expect(state({ scaling: { is_asleep: true } })).toBe("sleeping");
  expect(state({ scaling: { schedule: "0 3 * * *" } })).toBe("scheduled");
  expect(state({ desired: 1, completed: 1 })).toBe("complete");
  expect(state({ desired: 1, health: "unhealthy" })).toBeUndefined();
});
