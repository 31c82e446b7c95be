// The responses of /v1/map and /v1/trace.

import type { Service } from "../../api/types";

export interface Load {
  connections_per_second: number;
  failures_per_second: number;
  requests_per_second: number;
  bytes_per_second: number;
}

export interface MapRevision {
  number: number;
  is_current: boolean;
  image: string | null;
  containers: number;
  serving: number;
  load: Load;
}

export type ReplicaState = "serving" | "ejected" | "starting" | "draining" | "unhealthy" | "down";

export interface MapReplica {
  name: string;
  host: string | null;
  revision: number;
  state: ReplicaState;
  load: Load;
}

export interface MapNode {
  id: string;
  service: Service | null;
  revisions: MapRevision[];
  replicas: MapReplica[];
}

export interface Counts {
  allowed: number;
  failed: number;
  denied: number;
  audited: number;
}

export interface MapPort {
  protocol: string;
  port: number;
  published: number | null;
  per_second: Counts;
  total: Counts;
  rule: string | null;
  trace: string | null;
}

export interface MapEdge {
  from: string;
  to: string;
  per_second: Counts;
  total: Counts;
  idle_seconds: number | null;
  ports: MapPort[];
}

export interface ServiceMap {
  nodes: MapNode[];
  edges: MapEdge[];
  warnings: string[];
}

export interface Hop {
  host: string;
  program: string;
  interface: string;
  packet: string;
  steps: { says: string }[];
  verdict: string;
  rule?: string;
  says: string;
  differs: string | null;
}

export interface Trace {
  hops: Hop[];
  verdict: string;
  reason: string | null;
  live?: { outcome: string; message: string; rtt_ms: number | null };
}

/** The node or edge whose details are shown. At most one is not empty. */
export interface Selection {
  node: string;
  edge: string;
}

export type Select = (selection: Partial<Selection>) => void;
