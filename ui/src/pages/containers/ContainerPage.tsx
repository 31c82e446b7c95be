import { Link, Navigate, useParams } from "react-router";
import { useApi } from "../../api/query";
import { useCan } from "../../api/session";
import type { Container, Service } from "../../api/types";
import { StateBadge, toneOf } from "../../components/Badge";
import { Card, Facts, Page, Tabs } from "../../components/Page";
import { Loaded, Notice } from "../../components/States";
import { Time } from "../../components/Values";
import { bytes, capitalize } from "../../util/format";
import { containerState } from "../../util/states";
import { containerPage, path, servicePage } from "../../util/url";
import { HostLink, Replace } from "../../widgets/Containers";
import { Events } from "../../widgets/Events";
import { Logs } from "../../widgets/Logs";
import { Ports } from "../../widgets/Ports";
import { cores, rowsByName, used, useStats } from "../../widgets/Statistics";
import { ShellCard } from "../services/Console";
import { serviceApi } from "../services/parts";
import { PendingNotice, Placement } from "./Placement";

function Summary({ container }: { container: Container }) {
  const { name, stack, host, ip, started } = container;
  const fullName = `${stack}/${container.service}`;
  const service = useApi<Service>(serviceApi({ stack, name: container.service })).data;
  const load = rowsByName(useStats("container", { service: fullName })).get(name);
  const facts = {
    Service: <Link to={servicePage(fullName)}>{fullName}</Link>,
    Host: host && <HostLink name={host} />,
    Address: ip && <code>{ip}</code>,
    Ports: host && service && service.ports.length > 0 && <Ports service={service} host={host} />,
    CPU: load && used(cores, load.usage.cpu_cores, load.cpu_limit_cores),
    Memory: load && used(bytes, load.usage.memory_bytes, load.memory_limit_bytes),
    Created: <Time time={container.created} />,
    Started: started && <Time time={started} />,
    Restarts: container.restarts,
    "Process ID": container.pid,
  };
  return (
    <>
      <Card title="Details">
        <Facts facts={facts} />
      </Card>
      {host && <Placement name={name} />}
    </>
  );
}

function Sections({ container, tab }: { container: Container; tab: string }) {
  const { name, stack, state, reason } = container;
  const sections = [
    { label: "Summary", segment: "", content: <Summary container={container} /> },
    {
      label: "Logs",
      segment: "logs",
      // A replacement has the same name, but a log of its own.
      content: <Logs key={`${container.created} ${container.host}`} of={path`/v1/containers/${name}`} name={name} />,
    },
    useCan()("deploy", stack) && {
      label: "Shell",
      segment: "shell",
      content: <ShellCard running={state === "running" ? [name] : []} />,
    },
    { label: "Events", segment: "events", content: <Events scope={{ object: name }} /> },
  ].filter((section) => section !== false);
  return (
    <>
      {state === "pending" ? (
        <PendingNotice container={container} />
      ) : (
        reason && (
          <Notice tone={toneOf(containerState(container)) === "bad" ? "bad" : "warn"}>{capitalize(reason)}</Notice>
        )
      )}
      <Tabs base={containerPage(name)} tabs={sections.map(({ label, segment }) => [label, segment])} />
      {sections.find(({ segment }) => segment === tab)?.content ?? <Navigate to={containerPage(name)} replace />}
    </>
  );
}

export function ContainerPage() {
  const { container: name = "", tab = "" } = useParams();
  const can = useCan();
  const read = useApi<Container>(path`/v1/containers/${name}`);
  const container = read.error?.status === 404 ? undefined : read.data;
  // These links stay after the container is removed.
  const { stack, service } = read.data ?? {};
  const parents: [string, string][] = [["Stacks", "/stacks"]];
  if (stack && service) parents.push([stack, path`/stacks/${stack}`], [service, servicePage(`${stack}/${service}`)]);
  return (
    <Page
      key={name}
      title={name}
      parents={parents}
      badge={container && <StateBadge state={containerState(container)} />}
      actions={container?.host && can("deploy", stack) && <Replace name={name} label="Replace" />}
    >
      <Loaded read={read}>{(data) => <Sections container={data} tab={tab} />}</Loaded>
    </Page>
  );
}
