// Links that open a service from outside the fleet.

import { ExternalLink } from "lucide-react";
import { useApi } from "../api/query";
import { useCan } from "../api/session";
import type { Container, Host, Service } from "../api/types";
import { fleetAddresses, portUrl } from "../util/links";
import { path } from "../util/url";
import { portText } from "./Plan";

/** Any host serves a published port, so a large fleet's list is neither read whole nor after each change. */
const SOME_HOSTS = { params: { state: "ready", limit: 20 }, everyMs: 15_000 };

export function useFleetAddresses(enabled: boolean): string[] {
  return fleetAddresses(useApi<Host[]>("/v1/hosts", { ...SOME_HOSTS, enabled }).data ?? []);
}

/** Without a URL, it is plain text. */
export function OutsideLink({ url, children }: { url?: string; children: string }) {
  if (!url) return <span>{children}</span>;
  return (
    <a className="outside" href={url} title={url} target="_blank" rel="noreferrer">
      {children}
      <ExternalLink aria-hidden />
    </a>
  );
}

/** A port with `mode: host` links to `host`, or else to the host of the first running container. */
export function Ports({ service: { stack, name, ports }, host }: { service: Service; host?: string | null }) {
  const addresses = useFleetAddresses(ports.some(({ published }) => published));
  const needsHost = useCan()("read") && ports.some(({ mode }) => mode === "host");
  const params = { stack, service: name, state: "running", limit: 1 };
  const running = useApi<Container[]>("/v1/containers", { params, enabled: needsHost && !host }).data;
  const hostName = host ?? running?.[0]?.host ?? "";
  const own = useApi<Host>(path`/v1/hosts/${hostName}`, { enabled: needsHost && hostName !== "" }).data;
  return (
    <span className="row">
      {ports.length === 0 && <span className="muted">–</span>}
      {ports.map((port, index) => (
        <OutsideLink key={index} url={portUrl(port, port.mode === "host" ? (own ? [own.underlay_ip] : []) : addresses)}>
          {portText(port)}
        </OutsideLink>
      ))}
    </span>
  );
}
