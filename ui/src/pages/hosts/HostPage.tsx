import { ShieldCheck, Tag, Trash2 } from "lucide-react";
import { useState } from "react";
import { Link, Navigate, useNavigate, useParams } from "react-router";
import { api, withParams } from "../../api/client";
import { useApi } from "../../api/query";
import { useCan } from "../../api/session";
import type { Host, HostImpact, ServiceImpact } from "../../api/types";
import { DialogButton, type Fields } from "../../components/Action";
import { Labels, StateBadge } from "../../components/Badge";
import { LinkButton } from "../../components/Button";
import { Input, TextArea } from "../../components/Field";
import { Card, Facts, Page, Tabs } from "../../components/Page";
import { Empty, Loaded, Notice } from "../../components/States";
import { Table, textColumn, type Column } from "../../components/Table";
import { bytes, capitalize, changedPairs, parsePairs, plural } from "../../util/format";
import { hostState } from "../../util/states";
import { path, servicePage } from "../../util/url";
import { Containers } from "../../widgets/Containers";
import { Events } from "../../widgets/Events";
import { ProblemBadge, ProblemNotices } from "../../widgets/Problems";
import { Statistics } from "../../widgets/Statistics";
import { Availability } from "./Drain";
import { faultsOf } from "./parts";

const TABS: [string, string][] = [
  ["Summary", ""],
  ["Statistics", "statistics"],
  ["If it fails", "impact"],
  ["Events", "events"],
];

const IMPACT_COLUMNS: Column<ServiceImpact>[] = [
  {
    title: "Service",
    cell: ({ service }) => (
      <Link className="name" to={servicePage(service)}>
        {service}
      </Link>
    ),
  },
  { title: "Would be", cell: ({ outcome }) => <StateBadge state={outcome} /> },
  textColumn("Healthy here", (row) => row.healthy_here, { secondary: true }),
  textColumn("Healthy elsewhere", (row) => row.healthy_elsewhere, { secondary: true }),
  textColumn("Reason", (row) => row.reason),
];

function FailureImpact({ host }: { host: string }) {
  return (
    <Loaded read={useApi<HostImpact>(path`/v1/hosts/${host}/why`)}>
      {({ services, volumes, notes }) => (
        <>
          {notes.map((note) => (
            <Notice key={note}>{capitalize(note)}</Notice>
          ))}
          {volumes.length > 0 && (
            <Notice tone="warn">These volumes are stored on this host: {volumes.join(", ")}</Notice>
          )}
          <Card flush>
            <Table
              rows={services}
              columns={IMPACT_COLUMNS}
              rowKey={(row) => row.service}
              empty={<Empty icon={ShieldCheck} title="No service depends on this host" />}
            />
          </Card>
        </>
      )}
    </Loaded>
  );
}

function Summary({ host }: { host: Host }) {
  const facts = {
    Address: <code>{host.underlay_ip}</code>,
    "Container subnets": <code>{host.cidrs.join(", ")}</code>,
    Capacity: `${plural(host.cpu, "core")}, ${bytes(host.memory)}`,
    Role: host.is_manager ? "server and agent" : "agent",
    Version: host.version,
    Engine: host.engine ?? "none",
    Labels: Object.keys(host.labels).length > 0 && <Labels labels={host.labels} />,
  };
  return (
    <>
      <Card title="Containers" flush>
        <Containers host={host.name}>{host.availability === "drain" && "The host is drained."}</Containers>
      </Card>
      <Card title="Details">
        <Facts facts={facts} />
      </Card>
    </>
  );
}

/** The form keeps the labels that it was opened with, so that saving does not undo a concurrent change. */
function LabelsField({ labels }: Pick<Host, "labels">) {
  const [initial] = useState(labels);
  return (
    <>
      <TextArea
        label="Labels"
        name="labels"
        rows={6}
        hint="One NAME=VALUE per line."
        defaultValue={Object.entries(initial)
          .map((label) => label.join("="))
          .join("\n")}
      />
      <input type="hidden" name="initial" value={JSON.stringify(initial)} />
    </>
  );
}

function Management({ host: { name, labels, state } }: { host: Host }) {
  const navigate = useNavigate();
  const setLabels = (fields: Fields) => {
    const initial = JSON.parse(fields("initial")) as Host["labels"];
    return api.patch(path`/v1/hosts/${name}`, { labels: changedPairs(initial, parsePairs(fields("labels"))) });
  };
  const remove = async (typed: string) => {
    if (typed !== name) throw new Error(`Type ${name} to confirm.`);
    await api.delete(withParams(path`/v1/hosts/${name}`, { dead: state === "dead" }));
    void navigate("/hosts");
  };
  return (
    <>
      <DialogButton
        icon={Tag}
        label="Labels"
        title={`Labels of ${name}`}
        submit="Save"
        done="Saved the labels"
        run={setLabels}
      >
        <LabelsField labels={labels} />
      </DialogButton>
      <DialogButton
        icon={Trash2}
        title={`Remove ${name}`}
        submit="Remove"
        danger
        done={`Removed ${name}`}
        run={(fields) => remove(fields("name"))}
      >
        <p>
          The host leaves the fleet, and its containers are rescheduled. Containers with a local volume on it stay
          pending.{state === "dead" && " Make sure that the machine is switched off."}
        </p>
        <Input label="Type the host's name to confirm" name="name" required />
      </DialogButton>
    </>
  );
}

/** The doctor needs the host's agent. */
function FaultStep({ host: { name, state } }: { host: Host }) {
  return (
    <LinkButton small to={state === "ready" ? "/network/doctor" : path`/hosts/${name}/impact`}>
      {state === "ready" ? "Run the doctor" : "See what is affected"}
    </LinkButton>
  );
}

function Tab({ host, tab }: { host: Host; tab: string }) {
  switch (tab) {
    case "":
      return <Summary host={host} />;
    case "statistics":
      return <Statistics host={host.name} />;
    case "impact":
      return <FailureImpact host={host.name} />;
    case "events":
      return <Events scope={{ host: host.name }} />;
    default:
      return <Navigate to={path`/hosts/${host.name}`} replace />;
  }
}

export function HostPage() {
  const { host: name = "", tab = "" } = useParams();
  const can = useCan();
  const read = useApi<Host>(path`/v1/hosts/${name}`);
  const host = read.error?.status === 404 ? undefined : read.data;
  return (
    <Page
      key={name}
      title={name}
      parents={[["Hosts", "/hosts"]]}
      badge={host && <ProblemBadge name={name} state={hostState(host)} />}
      description={host && `${host.underlay_ip} · ${plural(host.containers, "container")}`}
      actions={
        host &&
        can("manage") && (
          <>
            <Availability host={host} />
            <Management host={host} />
          </>
        )
      }
    >
      <Loaded read={read}>
        {(data) => (
          <>
            {faultsOf(data).map((fault) => (
              <Notice key={fault} tone="warn" actions={<FaultStep host={data} />}>
                {fault}
              </Notice>
            ))}
            <ProblemNotices name={name} />
            <Tabs base={path`/hosts/${name}`} tabs={TABS} />
            <Tab host={data} tab={tab} />
          </>
        )}
      </Loaded>
    </Page>
  );
}
