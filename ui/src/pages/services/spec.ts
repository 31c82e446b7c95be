// The parts of a service's spec, as its page shows them. The server omits fields that have their defaults.

import type { ServiceSpec } from "../../api/types";
import { bytes, count, plural } from "../../util/format";

type Spec = Partial<ServiceSpec>;

/** Such a value is hidden from onlookers. The API returns it to everyone who may read the service. */
export function looksSecret([name, value]: [string, string]): boolean {
  return /pass|pwd|secret|token|key|credential/i.test(name) || /:\/\/[^/@:]*:[^/@]+@/.test(value);
}

export interface MountRow {
  target: string;
  source: string;
  type: string;
}

/** `anonymous` has the paths of all anonymous volumes, including those that the image declares. */
export function mountsOf({ engine, secrets = [], configs = [] }: Spec, anonymous: string[] = []): MountRow[] {
  const rows = [
    ...(engine?.mounts ?? []).map(({ target, source, kind, read_only }) => ({
      target,
      source,
      type: `${kind === "volume" && !source ? "anonymous volume" : kind}${read_only ? ", read-only" : ""}`,
    })),
    ...secrets.map(({ target, source }) => ({ target, source, type: "secret" })),
    ...configs.map(({ target, source }) => ({ target, source, type: "config" })),
  ];
  const ofImage = anonymous.filter((path) => rows.every(({ target }) => target !== path));
  return [...rows, ...ofImage.map((target) => ({ target, source: "", type: "anonymous volume" }))];
}

const NETWORK_MODES = { host: "The host's network", none: "No network", shared: "The network of its primary service" };

export function networksOf({ network_mode = "managed", networks = {} }: Spec): string[] {
  if (network_mode !== "managed") return [NETWORK_MODES[network_mode]];
  const lines = Object.entries(networks).map(([name, { aliases = [] }]) =>
    aliases.length > 0 ? `${name}, also as ${aliases.join(", ")}` : name,
  );
  return lines.length > 0 ? lines : ["default"];
}

export function limitsOf({ resources, engine }: Spec): Record<string, string> {
  const text = (format: (value: number) => string, limit = 0, reserved = 0) =>
    `${limit > 0 ? format(limit) : "No limit"}${reserved ? `, ${format(reserved)} reserved` : ""}`;
  const ulimit = (value: number) => (value < 0 ? "unlimited" : count(value));
  return {
    CPU: text((milli) => plural(milli / 1000, "core"), resources?.limit_cpu_milli, resources?.reserve_cpu_milli),
    Memory: text(bytes, resources?.limit_memory_bytes, resources?.reserve_memory_bytes),
    Processes: text(count, resources?.limit_pids),
    ...Object.fromEntries(
      (engine?.ulimits ?? []).map(({ name, soft, hard }) => [name, `${ulimit(soft)} soft, ${ulimit(hard)} hard`]),
    ),
  };
}
