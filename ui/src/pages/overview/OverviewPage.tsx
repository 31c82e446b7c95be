// The start page. It reads the fleet's summary, whose size does not grow with the fleet.

import { Link } from "react-router";
import { environment } from "../../api/environment";
import { useApi } from "../../api/query";
import { useCan } from "../../api/session";
import type { FleetEvent, FleetStatus, UsageRow } from "../../api/types";
import { StateBadge, type Tone } from "../../components/Badge";
import { LinkButton } from "../../components/Button";
import { Card, Page } from "../../components/Page";
import { Loaded } from "../../components/States";
import { Table } from "../../components/Table";
import { Meter, Time } from "../../components/Values";
import { bytes, count, percent, plural, short } from "../../util/format";
import { hostState, withoutFinished } from "../../util/states";
import { path } from "../../util/url";
import { eventTone, noEvents } from "../../widgets/Events";
import { rowsByName, useStats } from "../../widgets/Statistics";
import { HostLoad, NoHosts } from "../hosts/parts";
import { DeployButtons, NoStacks, STACK_COLUMNS } from "../stacks/parts";
import { Checks, Problems } from "./Problems";

const HOSTS_SHOWN = 12;
const STACKS_SHOWN = 10;
const EVENTS_SHOWN = 6;

export function OverviewPage() {
  const status = useApi<FleetStatus>("/v1/status");
  const loads = rowsByName(useStats("host", {}, useCan()("read")));
  return (
    <Page title="Overview" description={`Environment ${environment}`} actions={<DeployButtons />}>
      <Loaded read={status}>
        {(data) => (
          <>
            <Problems status={data} />
            <Totals status={data} loads={[...loads.values()]} />
            <div className="split">
              <div className="column">
                <Hosts status={data} loads={loads} />
                <Stacks status={data} />
              </div>
              <div className="column">
                <Checks status={data} />
                <RecentEvents />
              </div>
            </div>
          </>
        )}
      </Loaded>
    </Page>
  );
}

interface TileProps {
  to: string;
  label: string;
  value: string;
  of: string;
  share: number;
  tone?: Tone;
}

function Tile({ to, label, value, of, share, tone }: TileProps) {
  return (
    <Link className="card tile" to={to}>
      <span className="muted">{label}</span>
      <strong>
        {value} <small>{of}</small>
      </strong>
      <Meter share={share} label={label} tone={tone} />
    </Link>
  );
}

function Totals({ status: { hosts, containers }, loads }: { status: FleetStatus; loads: UsageRow[] }) {
  const sum = (value: (row: UsageRow) => number | null | undefined) =>
    loads.reduce((total, row) => total + (value(row) ?? 0), 0);
  const ratio = (part: number, all: number) => ({
    value: count(part),
    of: `of ${count(all)}`,
    share: part / all,
    tone: part >= all ? ("ok" as const) : ("warn" as const),
  });
  const load = (used: number, all: number, capacity: string) =>
    all > 0
      ? { value: percent((100 * used) / all), of: `of ${capacity}`, share: used / all }
      : { value: "–", of: "", share: 0 };
  const [cpu, memory] = [sum((row) => row.cpu_limit_cores), sum((row) => row.memory_limit_bytes)];
  return (
    <div className="tiles">
      <Tile to="/hosts" label="Hosts ready" {...ratio(hosts.ready, hosts.total)} />
      <Tile to="/stacks" label="Containers healthy" {...ratio(containers.healthy, containers.desired)} />
      <Tile
        to="/hosts?sort=cpu"
        label="CPU"
        {...load(
          sum((row) => row.usage.cpu_cores),
          cpu,
          `${short(cpu)} cores`,
        )}
      />
      <Tile
        to="/hosts?sort=memory"
        label="Memory"
        {...load(
          sum((row) => row.usage.memory_bytes),
          memory,
          bytes(memory),
        )}
      />
    </div>
  );
}

function Hosts({ status, loads }: { status: FleetStatus; loads: Map<string, UsageRow> }) {
  const can = useCan();
  return (
    <Card
      title="Hosts"
      actions={
        <Link to="/hosts">
          {status.hosts.total > HOSTS_SHOWN ? `All ${count(status.hosts.total)} hosts` : "View all"}
        </Link>
      }
    >
      {status.hosts.total === 0 ? (
        <NoHosts action={can("host-access") && <LinkButton to="/hosts">Go to Hosts</LinkButton>} />
      ) : (
        <div className="host-tiles">
          {status.host_list.slice(0, HOSTS_SHOWN).map((host) => (
            <Link key={host.name} className="card host-tile" to={can("read") ? path`/hosts/${host.name}` : "/hosts"}>
              <span className="row">
                <span className="name grow">{host.name}</span>
                <StateBadge
                  state={hostState(host) === "ready" && host.severity !== "ok" ? "degraded" : hostState(host)}
                />
              </span>
              <small>{plural(host.containers, "container")}</small>
              <HostLoad row={loads.get(host.name)} />
            </Link>
          ))}
        </div>
      )}
    </Card>
  );
}

function Stacks({ status }: { status: FleetStatus }) {
  return (
    <Card
      title="Stacks"
      actions={
        <Link to="/stacks">
          {status.stacks_total > STACKS_SHOWN ? `All ${count(status.stacks_total)} stacks` : "View all"}
        </Link>
      }
      flush
    >
      <Table
        rows={status.stack_list.slice(0, STACKS_SHOWN).map((stack) => withoutFinished(stack, status))}
        columns={STACK_COLUMNS}
        rowKey={(stack) => stack.name}
        empty={<NoStacks />}
      />
    </Card>
  );
}

function RecentEvents() {
  const events = useApi<FleetEvent[]>("/v1/events", { params: { last: EVENTS_SHOWN } });
  return (
    <Card title="Recent events" actions={<Link to="/events">View all</Link>} flush>
      <Loaded read={events}>
        {(all) =>
          all.length === 0 ? (
            noEvents
          ) : (
            <ul className="list">
              {[...all].reverse().map((event) => (
                <li key={event.id}>
                  <span className={`dot tone-${eventTone(event)}`} />
                  <div className="grow">
                    <strong>{event.object}</strong> {event.kind.replaceAll("-", " ")}
                    <small>{event.message.split("\n")[0]}</small>
                  </div>
                  <Time time={event.time} />
                </li>
              ))}
            </ul>
          )
        }
      </Loaded>
    </Card>
  );
}
