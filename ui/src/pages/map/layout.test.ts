import { expect, test } from "vitest";
import { edge, node } from "./fixtures";
import { centresOf, DIRECTIONS, layOut, neighbour, topologyOf } from "./layout";

const pairs = ["web api", "web cache", "api db", "api cache", "db api", "db db", "worker db"].map((pair) =>
  pair.split(" "),
);
const map = {
  nodes: [node("api", {}, {}), ...["web", "db", "cache", "worker", "alone", "other"].map((id) => node(id, {}))],
  edges: pairs.map(([from = "", to = ""]) => edge(from, to)),
  warnings: [],
};

test.each([false, true])(
  "cycles, loops and unconnected services are laid out without overlap (vertical: %s)",
  (isVertical) => {
    const layout = layOut(topologyOf(map, isVertical));
    const cards = [...layout.cards.values()];
    expect([cards.length, layout.edges.size, layout.forks.get("api")?.paths.length]).toEqual([7, 7, 2]);
    for (const a of cards) {
      const overlaps = cards.filter(
        (b) => a.x < b.x + b.width && b.x < a.x + a.width && a.y < b.y + b.height && b.y < a.y + a.height,
      );
      expect(overlaps).toEqual([a]);
      expect(a.x >= 0 && a.y >= 0 && a.x + a.width <= layout.width && a.y + a.height <= layout.height).toBe(true);
    }
    for (const { path } of layout.edges.values()) expect(path).not.toMatch(/NaN|undefined/);
  },
);

test.each([false, true])("the arrow keys reach every node and edge (vertical: %s)", (isVertical) => {
  const centres = centresOf(layOut(topologyOf(map, isVertical)));
  const reached = new Set(["web"]);
  for (const id of reached)
    for (const direction of Object.values(DIRECTIONS)) reached.add(neighbour(centres, id, direction) ?? id);
  expect([...reached].sort()).toEqual([...centres.keys()].sort());
});

test("new rates do not change the topology", () => {
  const busy = { ...map, edges: map.edges.map(({ from, to }) => edge(from, to, { allowed: 500, failed: 3 })) };
  expect(topologyOf(busy, false)).toEqual(topologyOf(map, false));
});
