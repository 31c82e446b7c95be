import { Waypoints } from "lucide-react";
import { Navigate, useParams } from "react-router";
import { withParams } from "../../api/client";
import { useApi } from "../../api/query";
import { useCan } from "../../api/session";
import type { Service } from "../../api/types";
import { LinkButton } from "../../components/Button";
import { Page, Tabs } from "../../components/Page";
import { Loaded, Message } from "../../components/States";
import { capitalize } from "../../util/format";
import { serviceState } from "../../util/states";
import { path, servicePage } from "../../util/url";
import { Events } from "../../widgets/Events";
import { ProblemBadge, ProblemNotices } from "../../widgets/Problems";
import { Statistics } from "../../widgets/Statistics";
import { ServiceActions } from "./Actions";
import { ServiceLogs, ServiceShell } from "./Console";
import { EditService } from "./Edit";
import { hasContainers, imageText, serviceApi } from "./parts";
import { Revisions } from "./Revisions";
import { RolloutNotice } from "./Rollout";
import { Summary } from "./Summary";

function Sections({ service, tab }: { service: Service; tab: string }) {
  const canDeploy = useCan()("deploy", service.stack);
  const fullName = `${service.stack}/${service.name}`;
  const runs = hasContainers(service);
  // The server generates the spec of the ingress from its settings.
  const isEditable = runs && canDeploy && service.stack !== "remuda-ingress";
  const sections = [
    { label: "Summary", segment: "", content: <Summary service={service} /> },
    isEditable && { label: "Edit", segment: "edit", content: <EditService service={service} /> },
    runs && { label: "Logs", segment: "logs", content: <ServiceLogs service={service} /> },
    runs && canDeploy && { label: "Shell", segment: "shell", content: <ServiceShell service={service} /> },
    runs && { label: "Statistics", segment: "statistics", content: <Statistics service={fullName} /> },
    { label: "Revisions", segment: "revisions", content: <Revisions service={service} /> },
    { label: "Events", segment: "events", content: <Events scope={{ service: fullName }} /> },
  ].filter((section) => section !== false);
  return (
    <>
      <RolloutNotice service={service} />
      <ProblemNotices name={fullName} />
      <Tabs base={servicePage(fullName)} tabs={sections.map(({ label, segment }) => [label, segment])} />
      {sections.find(({ segment }) => segment === tab)?.content ?? <Navigate to={servicePage(fullName)} replace />}
    </>
  );
}

export function ServicePage() {
  const { stack = "", service: name = "", tab = "" } = useParams();
  const can = useCan();
  const read = useApi<Service>(serviceApi({ stack, name }));
  const service = read.error?.status === 404 ? undefined : read.data;
  const actions = service && (
    <>
      {can("read") && (
        <LinkButton icon={Waypoints} to={withParams("/map", { stack, node: `${stack}/${name}` })}>
          Map
        </LinkButton>
      )}
      {can("deploy", stack) && <ServiceActions service={service} />}
    </>
  );
  return (
    <Page
      key={`${stack}/${name}`}
      title={name}
      parents={[
        ["Stacks", "/stacks"],
        [stack, path`/stacks/${stack}`],
      ]}
      badge={service && <ProblemBadge name={`${stack}/${name}`} state={serviceState(service)} />}
      description={
        service &&
        (service.reason ? (
          <Message text={capitalize(service.reason)} />
        ) : (
          (imageText(service.image) ?? `${capitalize(service.kind)} service`)
        ))
      }
      actions={actions}
    >
      <Loaded read={read}>{(data) => <Sections service={data} tab={tab} />}</Loaded>
    </Page>
  );
}
