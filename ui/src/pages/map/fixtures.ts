// Builders of map responses, for tests.

import type { MapCounts, MapEdge, MapLoad, MapNode } from "../../api/types";

const counts = (some: Partial<MapCounts>): MapCounts => ({ allowed: 0, failed: 0, denied: 0, audited: 0, ...some });

export function edge(
  from: string,
  to: string,
  rate: Partial<MapCounts> = {},
  total: Partial<MapCounts> = {},
  idle = 0,
): MapEdge {
  return { from, to, per_second: counts(rate), total: counts(total), idle_seconds: idle, ports: [] };
}

/** A node with one revision per load. The last one is current. */
export function node(id: string, ...loads: Partial<MapLoad>[]): MapNode {
  const revisions = loads.map((load, index) => ({
    number: index + 1,
    is_current: index === loads.length - 1,
    image: null,
    containers: 1,
    serving: 1,
    load: { connections_per_second: 0, failures_per_second: 0, requests_per_second: 0, bytes_per_second: 0, ...load },
  }));
  return { id, service: null, revisions, replicas: [] };
}
