// The API's resources, reduced to the fields that the UI reads. /openapi.json describes all of them.

export type Role = "read-only" | "restricted" | "member" | "owner";
export type Health = "initializing" | "healthy" | "unhealthy";
export type ServiceState = "active" | "updating" | "upgraded" | "rolling-back" | "paused" | "inactive" | "removing";
export type Json = null | boolean | number | string | Json[] | { [key: string]: Json };

export interface Whoami {
  kind: string;
  name: string;
  admin: boolean;
  environments: { environment: string; role: Role; host_access: boolean; stacks?: string[] | null }[];
  csrf_token?: string | null;
}

export interface Stack {
  name: string;
  services: number;
  desired: number;
  running: number;
  healthy: number;
  state: ServiceState;
  generation: number;
}

export interface Port {
  published: number | null;
  target: number;
  protocol: string;
  mode: string;
}

export interface Rollout {
  state: "updating" | "rolling-back" | "rolled-back" | "paused" | "upgraded";
  updated: number;
  desired: number;
  reason: string | null;
  waiting_for?: string;
  is_restoring?: boolean;
}

export interface Service {
  name: string;
  stack: string;
  kind: string;
  vip: string | null;
  ports: Port[];
  desired: number;
  running: number;
  healthy: number;
  completed?: number;
  state: ServiceState;
  image: string | null;
  generation: number;
  health: Health;
  reason: string | null;
  change: Rollout | null;
  scaling?: {
    is_asleep?: boolean;
    min?: number;
    max?: number;
    schedule?: string;
    time_zone?: string;
    next_run?: string;
  };
  labels?: Record<string, string>;
}

export interface ServiceSpec {
  mode?: { replicas?: number | null };
  command?: string[] | null;
  labels?: Record<string, string>;
}

export interface Container {
  name: string;
  stack: string;
  service: string;
  host: string | null;
  ip: string | null;
  state: "pending" | "starting" | "running" | "draining" | "stopping" | "stopped" | "failed" | "complete";
  health: Health;
  reason: string | null;
  restarts: number;
  created: string;
  started?: string | null;
}

export interface Revision {
  revision: number;
  current: boolean;
  created: string;
  author: string;
  cause: string;
  image: string | null;
}

export interface FieldChange {
  field: string;
  old: Json;
  new: Json;
}

export interface StackApplied {
  index?: number | null;
  plan_digest?: string;
  changes: string[];
  surplus: string[];
  warnings: string[];
  services: {
    service: string;
    action: "created" | "changed" | "removed" | "kept" | "unchanged";
    replaces_containers: boolean;
    fields: FieldChange[];
    opened_ports?: Port[];
  }[];
  blocked_connections?: { client: string | null; server: string | null; port: number }[];
}

export interface Host {
  name: string;
  underlay_ip: string;
  cidrs: string[];
  state: "joining" | "ready" | "suspect" | "control-lost" | "dead";
  availability: "active" | "pause" | "drain";
  labels: Record<string, string>;
  cpu: number;
  memory: number;
  containers: number;
  version: string;
  engine: string | null;
  reason: string | null;
  problems: string[];
  is_manager: boolean;
  conditions: { kind: string; message: string }[];
}

export interface DrainPlan {
  containers: {
    name: string;
    action: "move" | "wait" | "stop";
    to: string | null;
    reason: string | null;
    data_left_behind: string[];
  }[];
  down: string[];
  interrupted: string[];
}

export interface Route {
  name: string;
  service: string;
  rule: string;
  listeners: string[];
  targets: { service: string; port: number; backends: string[] }[];
  state: string;
  error?: string | null;
}

export interface FleetEvent {
  id: number;
  time: string;
  kind: string;
  object: string;
  message: string;
  actor?: string;
}

export type Severity = "ok" | "warning" | "critical";

export interface Problem {
  severity: Severity;
  area: string;
  object: string;
  message: string;
  fix: string;
}

export interface FleetStatus {
  severity: Severity;
  hosts: { total: number; ready: number; drained: number };
  services: { total: number; healthy: number; degraded: number; down: number; updating: number; inactive: number };
  containers: { desired: number; running: number; healthy: number };
  checks: { area: string; severity: Severity; summary: string }[];
  problems: Problem[];
  problems_total: number;
  host_list: (Pick<Host, "name" | "state" | "availability" | "containers"> & { severity: Severity })[];
  stack_list: (Omit<Stack, "generation"> & { severity: Severity })[];
  stacks_total: number;
}

export interface Rates {
  cpu_cores: number;
  memory_bytes: number;
  rx_bytes_per_second: number;
  tx_bytes_per_second: number;
}

export interface StatsRow {
  name: string;
  usage: Rates & { oom_kills: number };
  cpu_limit_cores: number | null;
  memory_limit_bytes: number | null;
}

export interface Stats {
  rows: StatsRow[];
  warnings: string[];
}

export interface Catalog {
  name: string;
  url: string;
  branch: string;
  is_private: boolean;
  entries: number;
  refreshed: string | null;
  error: string | null;
}

export interface CatalogEntry {
  catalog: string;
  name: string;
  title: string;
  description: string;
  category: string;
  maintainer: string;
  license: string;
  project_url: string;
  version: string;
  versions: string[];
}

export interface Question {
  variable: string;
  label: string;
  description: string;
  type: string;
  default: string;
  required: boolean;
  options: string[];
}

export interface CatalogVersion {
  entry: CatalogEntry;
  version: string;
  readme: string;
  questions: Question[];
}

export interface CatalogStack {
  stack: string;
  catalog: string;
  entry: string;
  version: string;
  upgrades: string[];
  is_modified: boolean;
  /** Null stands for a stored secret. */
  answers: Record<string, string | null>;
  error: string | null;
}
