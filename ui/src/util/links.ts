// The URLs of published ports and HTTP routes. Their scheme never comes from a user's text.

import type { Host, IngressSettings, Port, RouteStatus } from "../api/types";

const LOOPBACK = /^(localhost|127\.[\d.]+|\[::1\])$/;
const TLS_PORTS = [443, 8443];

/** Uses the first suitable host. A browser would send the session cookie to any HTTPS port of the server's name. */
function url(scheme: "http" | "https", hosts: string[], port: number, path = ""): string | undefined {
  try {
    return hosts
      .map((host) => new URL(`${scheme}://${/^[^[]*:/.test(host) ? `[${host}]` : host}:${port}${path}`))
      .find(({ hostname }) => !LOOPBACK.test(hostname) && (scheme === "http" || hostname !== location.hostname))?.href;
  } catch {
    return undefined;
  }
}

/** If the server is a host, its name comes first, because the browser is known to reach it. */
export function fleetAddresses(hosts: Pick<Host, "is_manager" | "underlay_ip">[]): string[] {
  const addresses = hosts.map((host) => host.underlay_ip);
  return hosts.some((host) => host.is_manager) ? [location.hostname, ...addresses] : addresses;
}

/** Undefined if a browser cannot open the port. */
export function portUrl({ published, target, protocol, host_ip }: Port, addresses: string[]): string | undefined {
  if (!published || protocol !== "tcp") return undefined;
  const hosts = host_ip && !["0.0.0.0", "::"].includes(host_ip) ? [host_ip] : addresses;
  return url(TLS_PORTS.includes(target) || TLS_PORTS.includes(published) ? "https" : "http", hosts, published);
}

/** Splits a rule at the occurrences of `operator` that are outside of parentheses and strings. */
function operands(rule: string, operator: string): string[] {
  const parts = [""];
  let depth = 0;
  for (const token of rule.split(/(`[^`]*`|[()]|&&|\|\|)/)) {
    depth += Number(token === "(") - Number(token === ")");
    parts.push(token === operator && depth === 0 ? "" : parts.pop() + token);
  }
  return parts.map((part) => part.trim());
}

/** A rule with many alternatives must not fill the page. */
const URLS_MAX = 5;

/** The hosts and paths that match a rule. A condition that a link cannot meet, such as a header, has none. */
function matchesOf(rule: string): { host?: string; path?: string }[] {
  const [any, all] = [operands(rule, "||"), operands(rule, "&&")];
  if (any.length > 1) return any.flatMap(matchesOf).slice(0, URLS_MAX);
  if (all.length > 1)
    return all
      .map(matchesOf)
      .reduce((left, right) => left.flatMap((a) => right.map((b) => ({ ...a, ...b }))).slice(0, URLS_MAX));
  if (rule.startsWith("(")) return matchesOf(rule.slice(1, -1));
  const [, host, path] = /^Host\(`([\w.-]+)`\)$|^Path(?:Prefix)?\(`(\/[^`]*)`\)$/.exec(rule) ?? [];
  if (host || path) return [host ? { host } : { path }];
  return /^(!|ClientIP|Method\(`GET`|Host\(`\*`)/.test(rule) ? [{}] : [];
}

/** Prefers HTTPS. `addresses` stand in for the host of a rule that names none. */
export function routeUrls(
  { rule, listeners }: Pick<RouteStatus, "rule" | "listeners">,
  settings: Partial<IngressSettings>,
  addresses: string[],
): string[] {
  const portOf = (scheme: string) => Number(listeners.find((one) => one.startsWith(`${scheme}:`))?.split(":")[1]);
  const scheme = portOf("https") ? "https" : "http";
  const port = (portOf(scheme) === settings[`${scheme}_port`] && settings[`outer_${scheme}_port`]) || portOf(scheme);
  const urls = matchesOf(rule).flatMap(({ host, path }) => url(scheme, host ? [host] : addresses, port, path) ?? []);
  // The path of an `x-remuda` route matches with and without a final slash.
  return [...new Set(urls)].filter((one) => !urls.some((other) => one === `${other}/`));
}
