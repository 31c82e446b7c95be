// The first tab of a service: its replicas, routes, settings and automatic scaling.

import { useApi } from "../../api/query";
import type { ScalingDetails, Service, ServiceSpec } from "../../api/types";
import { Labels, StateBadge } from "../../components/Badge";
import { Card, Facts } from "../../components/Page";
import { Loaded, Message } from "../../components/States";
import { Table, textColumn, type Column } from "../../components/Table";
import { Time } from "../../components/Values";
import { capitalize } from "../../util/format";
import { Containers } from "../../widgets/Containers";
import { Ports } from "../../widgets/Ports";
import { Routes } from "../../widgets/Routes";
import { PendingNotice } from "../containers/Placement";
import { useContainers } from "./Console";
import { hasContainers, serviceApi, ServiceReplicas } from "./parts";
import { Settings } from "./Settings";

const DECISION_COLUMNS: Column<ScalingDetails["decisions"][number]>[] = [
  { title: "Time", cell: (decision) => <Time time={decision.time} /> },
  { title: "Replicas", cell: ({ from, to }) => `${from} → ${to}` },
  textColumn("Reason", (decision) => decision.reason),
];

const RUN_COLUMNS: Column<ScalingDetails["runs"][number]>[] = [
  textColumn("Run", (run) => run.number),
  { title: "State", cell: (run) => <StateBadge state={run.state} /> },
  { title: "Due", cell: (run) => <Time time={run.scheduled} /> },
  { title: "Finished", secondary: true, cell: (run) => <Time time={run.finished} /> },
  textColumn("Reason", (run) => run.reason, { secondary: true }),
];

function Scaling({ service }: { service: Service }) {
  const details = useApi<ScalingDetails>(`${serviceApi(service)}/scaling`);
  return (
    <Card title={service.scaling?.schedule ? "Runs" : "Automatic scaling"} flush>
      <Loaded read={details}>
        {({ status, decisions, runs }) => (
          <>
            <div className="card-body">
              <div>
                {status.map((line) => (
                  <p key={line}>
                    <Message text={capitalize(line)} />
                  </p>
                ))}
              </div>
            </div>
            <Table
              rows={[...decisions].reverse()}
              columns={DECISION_COLUMNS}
              rowKey={({ time, to }) => `${time} ${to}`}
              pageSize={10}
              empty={null}
            />
            <Table
              rows={[...runs].reverse()}
              columns={RUN_COLUMNS}
              rowKey={(run) => run.number}
              pageSize={10}
              empty={null}
            />
          </>
        )}
      </Loaded>
    </Card>
  );
}

export function Summary({ service }: { service: Service }) {
  const { stack, name, scaling } = service;
  const read = useApi<ServiceSpec>(`${serviceApi(service)}/spec`);
  const spec = read.data;
  // A container that only waits for another one needs no action.
  const pending = useContainers(service).data?.find(
    ({ state, reason }) => state === "pending" && reason && !reason.startsWith("waiting "),
  );
  const labels = { ...spec?.labels, ...service.labels };
  const facts = {
    Kind: service.kind,
    Image: service.image && <code>{service.image}</code>,
    Command: spec?.command && <code>{spec.command.join(" ")}</code>,
    "DNS name": (
      <code>
        {name}.{stack}
      </code>
    ),
    VIP: service.vip && <code>{service.vip}</code>,
    Ports: service.ports.length > 0 && <Ports service={service} />,
    Schedule: scaling?.schedule && (
      <>
        <code>{scaling.schedule}</code> {scaling.time_zone}
      </>
    ),
    "Next run": scaling?.next_run && new Date(scaling.next_run).toLocaleString(),
    Labels: Object.keys(labels).length > 0 && <Labels labels={labels} />,
  };
  return (
    <>
      {pending && <PendingNotice container={pending} />}
      {hasContainers(service) && (
        <Card title="Replicas" actions={<ServiceReplicas service={service} />} flush>
          <Containers stack={stack} service={name}>
            {scaling?.is_asleep ? (
              "The service is idle. The next connection starts it."
            ) : (
              <Message text={capitalize(service.reason ?? "")} />
            )}
          </Containers>
        </Card>
      )}
      <Routes stack={stack} service={name} />
      {scaling && <Scaling service={service} />}
      <Card title="Configuration">
        <Facts facts={facts} />
      </Card>
      {hasContainers(service) && (
        <Loaded read={read}>{(data) => <Settings spec={data} anonymous={service.anonymous_volumes} />}</Loaded>
      )}
    </>
  );
}
