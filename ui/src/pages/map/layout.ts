// Positions of nodes and edges. dagre ranks and orders them, and this module draws the curves.

import dagre, { type EdgeLabel, type GraphLabel, type NodeLabel } from "@dagrejs/dagre";
import type { MapNode, ServiceMap } from "../../api/types";
import { edgeId, isRollingOut } from "./model";

// These match map.css.
const CARD_WIDTH = 176;
const CARD_HEIGHT = 62;
const HEAD_HEIGHT = 54;
const LANE_HEIGHT = 44;
/** The space before a card in which incoming traffic forks to its revisions. */
const FORK_WIDTH = 48;
/** The space above a card for the edge from a service to itself. */
const LOOP_HEIGHT = 42;
const MARGIN = 20;
const GAP = 20;

export interface Point {
  x: number;
  y: number;
}

export interface Box extends Point {
  width: number;
  height: number;
}

export interface Layout {
  width: number;
  height: number;
  cards: Map<string, Box>;
  edges: Map<string, { path: string; label: Point; endsAtFork?: boolean }>;
  /** By node: where its incoming edges meet, and one path from there to each revision. */
  forks: Map<string, { at: Point; paths: string[] }>;
  /** The top of the services without connections, if there are also others. */
  restY: number | null;
}

/** Everything that the layout depends on, so that new rates alone move nothing. */
export interface Topology {
  nodes: [id: string, lanes: number][];
  edges: [id: string, from: string, to: string][];
  isVertical: boolean;
}

export function topologyOf(map: ServiceMap, isVertical: boolean): Topology {
  const lanes = (node: MapNode) => (isRollingOut(node) ? node.revisions.length : 0);
  return {
    nodes: map.nodes.map((node) => [node.id, lanes(node)]),
    edges: map.edges.map((edge) => [edgeId(edge), edge.from, edge.to]),
    isVertical,
  };
}

const cardHeight = (lanes: number) => (lanes ? HEAD_HEIGHT + lanes * LANE_HEIGHT : CARD_HEIGHT);
const text = ({ x, y }: Point) => `${x.toFixed(1)} ${y.toFixed(1)}`;

/** A smooth path that passes each point in the direction of the layout. */
function curve(points: Point[], isVertical: boolean): string {
  const segments = points.map((to, index) => {
    const from = points[index - 1];
    if (!from) return `M${text(to)}`;
    const [x, y] = [(from.x + to.x) / 2, (from.y + to.y) / 2];
    const controls = [from, to].map((end) => (isVertical ? { x: end.x, y } : { x, y: end.y }));
    return `C${controls.map(text).join(" ")} ${text(to)}`;
  });
  return segments.join("");
}

function fork(card: Box, lanes: number, isVertical: boolean): { at: Point; paths: string[] } {
  const ends = Array.from({ length: lanes }, (_, lane) => ({
    x: card.x,
    y: card.y + HEAD_HEIGHT + (lane + 0.5) * LANE_HEIGHT,
  }));
  const at = isVertical
    ? { x: card.x - FORK_WIDTH + 20, y: card.y }
    : { x: card.x - FORK_WIDTH, y: card.y + HEAD_HEIGHT + (lanes * LANE_HEIGHT) / 2 };
  const path = (end: Point) =>
    isVertical ? `M${text(at)}Q${text({ x: at.x, y: end.y })} ${text(end)}` : curve([at, end], false);
  return { at, paths: ends.map(path) };
}

/** An edge's end on one side of a card. */
interface Anchor {
  card: string;
  /** The right side, or the bottom in a vertical layout. */
  isFar: boolean;
  toward: Point;
  at: Point;
}

/** Spreads the ends on each side of a card, in the order that keeps their edges from crossing. */
function placeAnchors(anchors: Anchor[], cards: Map<string, Box>, isVertical: boolean) {
  const sides = new Map<string, Anchor[]>();
  for (const anchor of anchors) {
    const key = `${anchor.isFar} ${anchor.card}`;
    sides.set(key, [...(sides.get(key) ?? []), anchor]);
  }
  for (const side of sides.values()) {
    side.sort((a, b) => (isVertical ? a.toward.x - b.toward.x : a.toward.y - b.toward.y));
    side.forEach((anchor, index) => {
      const { x, y, width, height } = cards.get(anchor.card)!;
      const step = Math.min(16, ((isVertical ? width : height) - 20) / side.length);
      const offset = (index - (side.length - 1) / 2) * step;
      const [far, cross] = [Number(anchor.isFar), (isVertical ? width : height) / 2 + offset];
      Object.assign(
        anchor.at,
        isVertical ? { x: x + cross, y: y + far * height } : { x: x + far * width, y: y + cross },
      );
    });
  }
}

function placeConnected({ nodes, edges, isVertical }: Topology): Layout {
  const graph = new dagre.graphlib.Graph<GraphLabel, NodeLabel, EdgeLabel>();
  graph.setGraph({
    rankdir: isVertical ? "TB" : "LR",
    nodesep: isVertical ? 12 : 52,
    edgesep: isVertical ? 4 : 28,
    ranksep: isVertical ? 56 : 48,
    marginx: MARGIN,
    marginy: MARGIN,
  });
  const between = edges.filter(([, from, to]) => from !== to);
  const loops = new Map(edges.filter(([, from, to]) => from === to).map(([id, node]) => [node, id]));
  const targets = new Set(between.map(([, , to]) => to));
  const before = (id: string, lanes: number) => ({
    x: lanes && targets.has(id) ? FORK_WIDTH : 0,
    y: loops.has(id) ? LOOP_HEIGHT : 0,
  });
  for (const [id, lanes] of nodes) {
    graph.setNode(id, { width: CARD_WIDTH + before(id, lanes).x, height: cardHeight(lanes) + before(id, lanes).y });
  }
  for (const [, from, to] of between) graph.setEdge(from, to, { width: 76, height: 22, labelpos: "c" });
  dagre.layout(graph);
  const placed = (id: string) => graph.node(id) as Box;

  const { width = 0, height = 0 } = graph.graph();
  const layout: Layout = { width, height, cards: new Map(), edges: new Map(), forks: new Map(), restY: null };
  for (const [id, lanes] of nodes) {
    const [cell, space] = [placed(id), before(id, lanes)];
    const card = {
      x: cell.x - cell.width / 2 + space.x,
      y: cell.y - cell.height / 2 + space.y,
      width: CARD_WIDTH,
      height: cardHeight(lanes),
    };
    layout.cards.set(id, card);
    if (space.x) layout.forks.set(id, fork(card, lanes, isVertical));
    const loop = loops.get(id);
    const [x, y] = [card.x + CARD_WIDTH - 44, card.y];
    if (loop)
      layout.edges.set(loop, {
        path: `M${x + 26} ${y}C${x + 34} ${y - 40} ${x - 34} ${y - 40} ${x - 26} ${y}`,
        label: { x, y: y - 30 },
      });
  }
  const anchors: Anchor[] = [];
  const routes = between.map(([id, from, to]) => {
    const routed = graph.edge(from, to) as { points: Point[] } & Point;
    const label = { x: routed.x, y: routed.y };
    const inner = routed.points.slice(1, -1);
    const axis = isVertical ? "y" : "x";
    const isForward = placed(from)[axis] < placed(to)[axis];
    const junction = isForward ? layout.forks.get(to)?.at : undefined;
    const [start, end] = [{ ...label }, junction ?? { ...label }];
    anchors.push({ card: from, isFar: isForward, toward: inner[0] ?? label, at: start });
    if (!junction) anchors.push({ card: to, isFar: !isForward, toward: inner.at(-1) ?? label, at: end });
    return { id, label, endsAtFork: Boolean(junction), points: [start, ...inner, end] };
  });
  placeAnchors(anchors, layout.cards, isVertical);
  for (const { id, points, ...rest } of routes) layout.edges.set(id, { path: curve(points, isVertical), ...rest });
  return layout;
}

/** Services without connections go into rows below the graph. */
export function layOut(topology: Topology): Layout {
  const ends = new Set(topology.edges.flatMap(([, from, to]) => [from, to]));
  const connected = topology.nodes.filter(([id]) => ends.has(id));
  const rest = topology.nodes.filter(([id]) => !ends.has(id));
  const layout: Layout = connected.length
    ? placeConnected({ ...topology, nodes: connected })
    : { width: 0, height: MARGIN, cards: new Map(), edges: new Map(), forks: new Map(), restY: null };
  if (connected.length && rest.length) {
    layout.restY = layout.height + 8;
    layout.height += 40;
  }
  const columns = Math.max(topology.isVertical ? 2 : 5, Math.floor((layout.width - MARGIN) / (CARD_WIDTH + GAP)));
  for (let first = 0; first < rest.length; first += columns) {
    const row = rest.slice(first, first + columns);
    row.forEach(([id, lanes], column) => {
      layout.cards.set(id, {
        x: MARGIN + column * (CARD_WIDTH + GAP),
        y: layout.height,
        width: CARD_WIDTH,
        height: cardHeight(lanes),
      });
    });
    layout.width = Math.max(layout.width, MARGIN + row.length * (CARD_WIDTH + GAP));
    layout.height += Math.max(...row.map(([, lanes]) => cardHeight(lanes))) + GAP;
  }
  return layout;
}

export const DIRECTIONS: Record<string, Point> = {
  ArrowLeft: { x: -1, y: 0 },
  ArrowRight: { x: 1, y: 0 },
  ArrowUp: { x: 0, y: -1 },
  ArrowDown: { x: 0, y: 1 },
};

/** The centres of all cards and edge labels. */
export function centresOf(layout: Layout): Map<string, Point> {
  const centres = new Map<string, Point>();
  for (const [id, { x, y, width, height }] of layout.cards) centres.set(id, { x: x + width / 2, y: y + height / 2 });
  for (const [id, { label }] of layout.edges) centres.set(id, label);
  return centres;
}

/** The item that an arrow key leads to: the nearest one in that direction, preferring those straight ahead. */
export function neighbour(centres: Map<string, Point>, id: string, direction: Point): string | undefined {
  const from = centres.get(id);
  if (!from) return undefined;
  let [best, bestCost]: [string | undefined, number] = [undefined, Infinity];
  for (const [other, { x, y }] of centres) {
    const ahead = (x - from.x) * direction.x + (y - from.y) * direction.y;
    const aside = Math.abs((x - from.x) * direction.y + (y - from.y) * direction.x);
    const cost = ahead + 2.5 * aside;
    if (ahead > 1 && cost < bestCost) [best, bestCost] = [other, cost];
  }
  return best;
}
