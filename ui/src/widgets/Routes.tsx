import { Link } from "react-router";
import { useApi } from "../api/query";
import { useCan } from "../api/session";
import type { IngressStatus, RouteStatus } from "../api/types";
import { StateBadge } from "../components/Badge";
import { Card } from "../components/Page";
import { Loaded } from "../components/States";
import { Table, textColumn, type Column } from "../components/Table";
import { plural } from "../util/format";
import { routeUrls } from "../util/links";
import { servicePage } from "../util/url";
import { OutsideLink, useFleetAddresses } from "./Ports";

function RouteLinks({ route }: { route: RouteStatus }) {
  const settings = useApi<IngressStatus>("/v1/ingress").data?.settings;
  const isServed = !["disabled", "inactive"].includes(route.state);
  const addresses = useFleetAddresses(isServed);
  if (!isServed || !settings) return null;
  return routeUrls(route, settings, addresses).map((url) => (
    <div key={url}>
      <OutsideLink url={url}>{url}</OutsideLink>
    </div>
  ));
}

export const COLUMNS: Column<RouteStatus>[] = [
  {
    title: "Rule",
    value: (route) => route.rule,
    cell: (route) => (
      <>
        <RouteLinks route={route} />
        <code>{route.rule}</code>
        {route.error && <small>{route.error}</small>}
      </>
    ),
  },
  { title: "State", value: (route) => route.state, cell: (route) => <StateBadge state={route.state} /> },
  textColumn("Listeners", (route) => route.listeners.join(", "), { secondary: true }),
  {
    title: "Target",
    secondary: true,
    cell: (route) =>
      route.targets.map(({ service, port, backends }) => (
        <p key={`${service}:${port}`}>
          <Link to={servicePage(service)}>{service}</Link>:{port}{" "}
          <span className="muted">{plural(backends.length, "backend")}</span>
        </p>
      )),
  },
];

/** The HTTP routes of a stack, or of one of its services. It renders nothing if there are none. */
export function Routes({ stack, service }: { stack: string; service?: string }) {
  const ingress = useApi<IngressStatus>("/v1/ingress", { enabled: useCan()("read") });
  const isWanted = (name: string) => (service ? name === `${stack}/${service}` : name.startsWith(`${stack}/`));
  const routes =
    ingress.data?.routes.filter((route) => [route, ...route.targets].some((part) => isWanted(part.service))) ?? [];
  if (routes.length === 0 && !ingress.error?.status) return null;
  return (
    <Card
      title="HTTP routes"
      actions={
        ingress.data?.enabled === false && (
          <small>
            The ingress is off. <Link to="/network/ingress">Open its settings</Link>.
          </small>
        )
      }
      flush
    >
      <Loaded read={ingress}>
        {() => <Table rows={routes} columns={COLUMNS} rowKey={(route) => route.name} empty={null} />}
      </Loaded>
    </Card>
  );
}
