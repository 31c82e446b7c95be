import { Link } from "react-router";
import { useApi } from "../../api/query";
import { useCan } from "../../api/session";
import type { Container, Host, UsageRow } from "../../api/types";
import { Badge, Labels, toneOf } from "../../components/Badge";
import { Filter, Picker } from "../../components/Field";
import { Card, Page } from "../../components/Page";
import { Loaded, Notice } from "../../components/States";
import { NoMatch, usePage } from "../../components/Table";
import { bytes, matches, plural } from "../../util/format";
import { containerState, hostState } from "../../util/states";
import { containerPage, path, useParam } from "../../util/url";
import { ProblemBadge } from "../../widgets/Problems";
import { rowsByName, useStats } from "../../widgets/Statistics";
import { Availability } from "./Drain";
import { AddHost, faultsOf, HostLoad, NoHosts } from "./parts";

/** Each card requests its own containers. */
const CARDS_PER_PAGE = 12;
const CONTAINERS_PER_CARD = 12;

const ORDERS: [string, string][] = [
  ["problems", "Problems first"],
  ["cpu", "Highest CPU load"],
  ["memory", "Highest memory use"],
  ["containers", "Most containers"],
];

/** Hosts with a higher rank come first. */
function rank(order: string, host: Host, load?: UsageRow): number {
  if (order === "cpu") return (load?.usage.cpu_cores ?? -1) / (host.cpu || 1);
  if (order === "memory") return (load?.usage.memory_bytes ?? -1) / (host.memory || 1);
  if (order === "containers") return host.containers;
  return host.state !== "ready" ? 2 : Math.min(1, faultsOf(host).length);
}

function searchText(host: Host): string {
  return [
    host.name,
    host.underlay_ip,
    hostState(host),
    ...Object.entries(host.labels).map((label) => label.join("=")),
  ].join(" ");
}

function HostCard({ host, load }: { host: Host; load?: UsageRow }) {
  const can = useCan();
  const containers =
    useApi<Container[]>("/v1/containers", { params: { host: host.name, limit: CONTAINERS_PER_CARD } }).data ?? [];
  const title = (
    <span className="row">
      {can("read") ? (
        <Link className="name" to={path`/hosts/${host.name}`}>
          {host.name}
        </Link>
      ) : (
        host.name
      )}
      <ProblemBadge name={host.name} state={hostState(host)} />
      {host.is_manager && <Badge>server</Badge>}
    </span>
  );
  const [fault] = faultsOf(host);
  return (
    <Card title={title} actions={<Availability small host={host} />}>
      <small>
        {host.underlay_ip} · {plural(host.cpu, "core")} · {bytes(host.memory)} · {plural(host.containers, "container")}
      </small>
      {fault && <Notice tone="warn">{fault}</Notice>}
      <HostLoad row={load} />
      {containers.length > 0 && (
        <div className="host-containers">
          {containers.map((container) => (
            <Link
              key={container.name}
              className="chip"
              to={containerPage(container.name)}
              title={containerState(container)}
            >
              <span
                className={`dot tone-${toneOf(containerState(container))}`}
                role="img"
                aria-label={containerState(container)}
              />
              {container.name}
            </Link>
          ))}
          {containers.length === CONTAINERS_PER_CARD && host.containers > CONTAINERS_PER_CARD && (
            <small>and {host.containers - CONTAINERS_PER_CARD} more</small>
          )}
        </div>
      )}
      {Object.keys(host.labels).length > 0 && <Labels labels={host.labels} />}
    </Card>
  );
}

export function HostsPage() {
  const [filter, setFilter] = useParam("q");
  const [order, setOrder] = useParam("sort", "problems");
  const hosts = useApi<Host[]>("/v1/hosts");
  const loads = rowsByName(useStats("host", {}, useCan()("read")));
  const found = (hosts.data ?? []).filter((host) => matches(searchText(host), filter));
  found.sort((a, b) => rank(order, b, loads.get(b.name)) - rank(order, a, loads.get(a.name)));
  const [shown, pager] = usePage(found, CARDS_PER_PAGE);
  const ready = hosts.data?.filter((host) => host.state === "ready").length;
  return (
    <Page
      title="Hosts"
      description={hosts.data && `${plural(hosts.data.length, "host")}, ${ready} ready`}
      actions={<AddHost />}
    >
      <div className="row">
        <Filter label="Filter hosts" value={filter} onChange={setFilter} />
        <Picker label="Order" value={order} onChange={setOrder} options={ORDERS} />
        {pager}
      </div>
      <Loaded read={hosts}>
        {(all) =>
          shown.length === 0 ? (
            <Card>{all.length === 0 ? <NoHosts /> : <NoMatch />}</Card>
          ) : (
            <div className="grid">
              {shown.map((host) => (
                <HostCard key={host.name} host={host} load={loads.get(host.name)} />
              ))}
            </div>
          )
        }
      </Loaded>
    </Page>
  );
}
