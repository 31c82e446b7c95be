// What the numbers of the map mean: the state of an edge, and the shares of a service's revisions.

import type { MapEdge, MapLoad, MapNode, MapPort, ServiceMap } from "../../api/types";
import type { Tone } from "../../components/Badge";
import { short } from "../../util/format";
import { serviceState } from "../../util/states";

export const CLIENTS = "clients";
const EXTERNAL = "external:";
/** An edge has a rate only from its second report on, so recent activity counts too. */
const ACTIVE_SECONDS = 10;
/** Health checks alone cause about this much traffic. */
const BACKGROUND_BYTES_PER_SECOND = 4096;

export function edgeId(edge: MapEdge): string {
  return `${edge.from}>${edge.to}`;
}

export function nameOf(id: string): string {
  return id === CLIENTS ? "Outside clients" : id.startsWith(EXTERNAL) ? id.slice(EXTERNAL.length) : id;
}

export type EdgeState = "denied" | "failing" | "audited" | "active" | "blocked" | "idle";

export const EDGE_STATES: Record<EdgeState, { tone: Tone; label: string }> = {
  failing: { tone: "bad", label: "failing" },
  denied: { tone: "warn", label: "denied by policy" },
  audited: { tone: "warn", label: "would be denied" },
  active: { tone: "info", label: "active" },
  blocked: { tone: "neutral", label: "denied earlier" },
  idle: { tone: "neutral", label: "no new connections" },
};

export function edgeState({ per_second: rate, total, idle_seconds, is_server_down }: MapEdge): EdgeState {
  if (rate.denied > 0) return "denied";
  // An edge that policy has only ever denied does not depend on its server.
  if (rate.failed > 0 || (is_server_down && total.allowed >= total.denied)) return "failing";
  if (rate.audited > 0) return "audited";
  if (rate.allowed > 0) return "active";
  const isRecent = idle_seconds != null && idle_seconds <= ACTIVE_SECONDS;
  // A few attempts count as allowed before the server's host reports that it has denied them.
  if (total.denied > 0 && total.allowed - total.failed < total.denied) return isRecent ? "denied" : "blocked";
  if (!isRecent) return "idle";
  if (total.failed > 0 && total.failed >= total.allowed) return "failing";
  return total.audited >= total.allowed && total.audited > 0 ? "audited" : "active";
}

export function portState(edge: MapEdge, { per_second, total }: MapPort): EdgeState {
  return edgeState({ ...edge, per_second, total });
}

/** The port that gives the edge its state, which is not always the busiest one. */
export function mainPort(edge: MapEdge): MapPort | undefined {
  return edge.ports.find((port) => portState(edge, port) === edgeState(edge)) ?? edge.ports[0];
}

export function isProblem(edge: MapEdge): boolean {
  return ["denied", "failing", "audited"].includes(edgeState(edge));
}

export function perSecond(rate: number): string {
  if (rate >= 1000) return `${Number((rate / 1000).toPrecision(rate >= 1e5 ? 4 : 2))}k/s`;
  return `${rate >= 10 ? Math.round(rate) : short(rate)}/s`;
}

export function portName(port: MapPort): string {
  return port.protocol === "icmp" ? "icmp" : `${port.published ?? port.port}/${port.protocol}`;
}

/** The text on an edge: its problem, its rate, or else its port. */
export function edgeLabel(edge: MapEdge): string {
  const { allowed, failed } = edge.per_second;
  const state = edgeState(edge);
  if (state === "denied" || state === "blocked") return "denied";
  if (state === "failing" && edge.is_server_down) return "server down";
  if (state === "failing")
    return allowed > 0 ? `${Math.min(100, Math.ceil((100 * failed) / allowed))}% fail` : "failing";
  if (allowed > 0) return perSecond(allowed);
  return edge.ports[0] ? portName(edge.ports[0]) : "idle";
}

export const REPLICA_TONES: Record<string, Tone> = {
  serving: "ok",
  starting: "info",
  draining: "neutral",
  ejected: "warn",
  unhealthy: "bad",
  down: "bad",
};

export function nodeTone({ service, replicas }: MapNode): Tone {
  if (!service || service.desired === 0) return "neutral";
  if (service.health === "unhealthy") return "bad";
  if (service.state === "paused" || service.state === "rolling-back") return "warn";
  if (service.state === "updating") return "info";
  return service.health === "healthy" && replicas.every(({ state }) => state !== "ejected") ? "ok" : "warn";
}

/** Why a service runs no containers although nothing is wrong. Otherwise undefined. */
export function restingState({ service }: MapNode): string | undefined {
  const state = service ? serviceState(service) : "";
  return ["sleeping", "scheduled", "complete", "inactive"].includes(state) ? state : undefined;
}

export function isRollingOut(node: MapNode): boolean {
  return node.revisions.length > 1;
}

export interface Shares {
  /** What the shares are of. */
  basis: "requests" | "new connections" | "bytes";
  /** One per revision, from 0 to 1. */
  shares: number[];
}

/** How a service's traffic is split between its revisions, by the most exact measure that it has. Null without traffic. */
export function sharesOf(node: MapNode): Shares | null {
  const containers = node.revisions.reduce((sum, revision) => sum + revision.containers, 0);
  const measures: [Shares["basis"], keyof MapLoad, number][] = [
    ["requests", "requests_per_second", 0],
    ["new connections", "connections_per_second", 0],
    ["bytes", "bytes_per_second", containers * BACKGROUND_BYTES_PER_SECOND],
  ];
  for (const [basis, field, floor] of measures) {
    const values = node.revisions.map((revision) => revision.load[field]);
    const sum = values.reduce((a, b) => a + b, 0);
    if (sum > floor) return { basis, shares: values.map((value) => value / sum) };
  }
  return null;
}

/** The share of the traffic that the current revision gets, from 0 to 1. */
export function currentShare(node: MapNode): number | null {
  const split = sharesOf(node);
  return split && (split.shares[node.revisions.findIndex((revision) => revision.is_current)] ?? 0);
}

/** `show` is `active` or `problems`. Any other value keeps everything. */
export function filterMap(map: ServiceMap, show: string): ServiceMap {
  if (show !== "active" && show !== "problems") return map;
  const edges = map.edges.filter((edge) => isProblem(edge) || (show === "active" && edgeState(edge) === "active"));
  const ends = new Set(edges.flatMap((edge) => [edge.from, edge.to]));
  const isKept = (node: MapNode) =>
    ends.has(node.id) || (show === "active" ? isRollingOut(node) : ["bad", "warn"].includes(nodeTone(node)));
  return { ...map, edges, nodes: map.nodes.filter(isKept) };
}

/** Three minutes, with one point per poll. */
export const TIMELINE_POINTS = 90;

/** By node: the current revision's share at each poll since its rollout was first seen. */
export type Timelines = Record<string, { revision: number; shares: (number | null)[] }>;

/** Adds a point for each service that is in a rollout. The timeline of a finished one ends with its final share. */
export function extendTimelines(timelines: Timelines, map: ServiceMap): Timelines {
  const next: Timelines = {};
  for (const node of map.nodes) {
    const revision = node.revisions.find(({ is_current }) => is_current)?.number ?? 0;
    const before = timelines[node.id]?.revision === revision ? timelines[node.id]?.shares : undefined;
    const share = currentShare(node);
    if (isRollingOut(node) || (before && before.at(-1) !== share && share !== null)) {
      next[node.id] = { revision, shares: [...(before ?? []), share].slice(-TIMELINE_POINTS) };
    } else if (before) next[node.id] = { revision, shares: before };
  }
  return next;
}

/** Formats microseconds as milliseconds, with a decimal below ten. */
export function responseTime(microseconds: number): string {
  return `${(microseconds / 1000).toFixed(microseconds < 10_000 ? 1 : 0)} ms`;
}
