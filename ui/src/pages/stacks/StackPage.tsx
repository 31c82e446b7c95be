import { CircleArrowUp, Trash2, Waypoints } from "lucide-react";
import { Link, Navigate, useNavigate, useParams } from "react-router";
import { api, withParams } from "../../api/client";
import { currentData, useApi } from "../../api/query";
import { useCan } from "../../api/session";
import type { CatalogStack, FleetStatus, Service, Stack } from "../../api/types";
import { DialogButton } from "../../components/Action";
import { LinkButton } from "../../components/Button";
import { Input } from "../../components/Field";
import { Card, Page, Tabs } from "../../components/Page";
import { Empty, Loaded, Message } from "../../components/States";
import { Table, textColumn, type Column } from "../../components/Table";
import { plural } from "../../util/format";
import { serviceState, stackState, withoutFinished } from "../../util/states";
import { path, servicePage } from "../../util/url";
import { Events } from "../../widgets/Events";
import { Logs } from "../../widgets/Logs";
import { Ports } from "../../widgets/Ports";
import { ProblemBadge, ProblemNotices } from "../../widgets/Problems";
import { Routes } from "../../widgets/Routes";
import { Statistics } from "../../widgets/Statistics";
import { imageText, ServiceReplicas } from "../services/parts";
import { RolloutNotice } from "../services/Rollout";
import { StackCompose } from "./Source";
import { UndoStack } from "./UndoStack";

const TABS: [string, string][] = [
  ["Services", ""],
  ["Logs", "logs"],
  ["Statistics", "statistics"],
  ["Compose file", "compose"],
  ["Events", "events"],
];

const COLUMNS: Column<Service>[] = [
  {
    title: "Service",
    value: (service) => service.name,
    cell: ({ stack, name, reason }) => (
      <>
        <Link className="name" to={servicePage(`${stack}/${name}`)}>
          {name}
        </Link>
        {reason && (
          <small>
            <Message text={reason} />
          </small>
        )}
      </>
    ),
  },
  {
    title: "State",
    value: serviceState,
    cell: (service) => <ProblemBadge name={`${service.stack}/${service.name}`} state={serviceState(service)} />,
  },
  { title: "Replicas", value: (service) => service.desired, cell: (service) => <ServiceReplicas service={service} /> },
  textColumn("Image", (service) => imageText(service.image), { secondary: true }),
  textColumn("Ports", (service) => service.ports[0]?.published, {
    secondary: true,
    cell: (service) => <Ports service={service} />,
  }),
];

function Services({ stack }: { stack: string }) {
  const services = useApi<Service[]>("/v1/services", { params: { stack } });
  return (
    <>
      {services.data?.map((service) => (
        <RolloutNotice key={service.name} service={service} />
      ))}
      <ProblemNotices isStack name={stack} />
      <Card flush>
        <Loaded read={services}>
          {(rows) => (
            <Table
              rows={rows}
              columns={COLUMNS}
              rowKey={(service) => service.name}
              empty={<Empty title="This stack has no services" />}
            />
          )}
        </Loaded>
      </Card>
      <Routes stack={stack} />
    </>
  );
}

function RemoveStack({ name }: { name: string }) {
  const navigate = useNavigate();
  const remove = async (typed: string) => {
    if (typed !== name) throw new Error(`Type ${name} to confirm.`);
    await api.delete(path`/v1/stacks/${name}`);
    void navigate("/stacks");
  };
  return (
    <DialogButton
      icon={Trash2}
      title={`Remove ${name}`}
      submit="Remove"
      danger
      done={`Removing ${name}`}
      run={(fields) => remove(fields("name"))}
    >
      <p>All containers of the stack are stopped and removed. Its named volumes are kept.</p>
      <Input label="Type the stack's name to confirm" name="name" required />
    </DialogButton>
  );
}

function Tab({ stack, tab }: { stack: string; tab: string }) {
  switch (tab) {
    case "":
      return <Services stack={stack} />;
    case "logs":
      return <Logs of={path`/v1/stacks/${stack}`} name={stack} />;
    case "statistics":
      return <Statistics stack={stack} />;
    case "compose":
      return <StackCompose stack={stack} />;
    case "events":
      return <Events scope={{ stack }} />;
    default:
      return <Navigate to={path`/stacks/${stack}`} replace />;
  }
}

export function StackPage() {
  const { stack: name = "", tab = "" } = useParams();
  const can = useCan();
  const read = useApi<Stack>(path`/v1/stacks/${name}`);
  const origin = useApi<CatalogStack[]>("/v1/catalog-stacks").data?.find((installed) => installed.stack === name);
  const status = currentData(useApi<FleetStatus>("/v1/status"));
  const stack = read.error?.status === 404 ? undefined : read.data && withoutFinished(read.data, status);
  const actions = stack && (
    <>
      {origin && origin.upgrades.length > 0 && can("deploy", name) && (
        <LinkButton variant="primary" icon={CircleArrowUp} to={path`/catalog/installed/${name}`}>
          Upgrade to {origin.upgrades.at(-1)}
        </LinkButton>
      )}
      {can("read") && (
        <LinkButton icon={Waypoints} to={withParams("/map", { stack: name })}>
          Map
        </LinkButton>
      )}
      {can("deploy", name) && <UndoStack name={name} />}
      {can("deploy", name) && <RemoveStack name={name} />}
    </>
  );
  const source = origin ? ` · ${origin.catalog}/${origin.entry} ${origin.version}` : "";
  return (
    <Page
      key={name}
      title={name}
      parents={[["Stacks", "/stacks"]]}
      badge={stack && <ProblemBadge isStack name={name} state={stackState(stack)} />}
      description={
        stack &&
        `${plural(stack.services, "service")} · ${stack.healthy} of ${plural(stack.desired, "replica")} healthy${source}`
      }
      actions={actions}
    >
      <Loaded read={read}>
        {() => (
          <>
            <Tabs base={path`/stacks/${name}`} tabs={TABS} />
            <Tab stack={name} tab={tab} />
          </>
        )}
      </Loaded>
    </Page>
  );
}
