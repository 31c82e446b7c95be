import { Link } from "react-router";
import { api } from "../../api/client";
import { currentData, useApi } from "../../api/query";
import { useCan } from "../../api/session";
import type { IngressStatus, RouteStatus } from "../../api/types";
import { DialogButton, type Fields } from "../../components/Action";
import { Labels, StateBadge } from "../../components/Badge";
import { Input } from "../../components/Field";
import { Card, Facts } from "../../components/Page";
import { Loaded, Message, Notices } from "../../components/States";
import type { Column } from "../../components/Table";
import { servicePage } from "../../util/url";
import { ListCard } from "../../widgets/ResourceList";
import { COLUMNS } from "../../widgets/Routes";
import { Certificates } from "../admin/Credentials";

const CERTIFICATES: Column<RouteStatus> = {
  title: "Certificates",
  secondary: true,
  cell: (route) =>
    Object.entries(route.certificates).map(([host, state]) => (
      <p key={host}>
        {host} <StateBadge state={state} />
      </p>
    )),
};

export function Ingress() {
  const read = useApi<IngressStatus>("/v1/ingress");
  const status = currentData(read);
  return (
    <>
      <Notices tone="warn" texts={status?.warnings} />
      <Card title="HTTP ingress" actions={useCan()("host-access") && status && <Switch status={status} />}>
        <Loaded read={read}>{(status) => <Facts facts={factsOf(status)} />}</Loaded>
      </Card>
      <ListCard
        title="Routes"
        param="route"
        read={read}
        rows={({ routes }) => routes}
        rowKey={(route) => route.name}
        about="A service declares its routes with x-remuda.http or with Traefik labels."
        columns={[...COLUMNS, CERTIFICATES]}
      />
      <Certificates />
    </>
  );
}

function factsOf({ enabled, proxies, settings }: IngressStatus) {
  const serving = proxies.filter((proxy) => proxy.serving).length;
  const health = serving === 0 ? "down" : serving < proxies.length ? "degraded" : "running";
  return {
    State: <StateBadge state={enabled ? health : "off"} />,
    Proxies: enabled && (
      <Link to={servicePage("remuda-ingress/proxy")}>
        {serving} of {proxies.length} serving
      </Link>
    ),
    Ports: `HTTP ${settings.http_port}, HTTPS ${settings.https_port}`,
    Hosts: Object.keys(settings.host_labels ?? {}).length > 0 ? <Labels labels={settings.host_labels} /> : "all",
    ACME: settings.acme?.directory ?? <Message text="Off. Set it up with `remuda ingress enable`." />,
  };
}

function Switch({ status: { enabled, settings } }: { status: IngressStatus }) {
  const enable = (fields: Fields) =>
    api.put("/v1/ingress", {
      settings: { ...settings, http_port: Number(fields("http")), https_port: Number(fields("https")) },
    });
  const port = { type: "number", min: 1, max: 65535, required: true };
  return enabled ? (
    <DialogButton
      key="off"
      label="Disable"
      title="Disable the ingress"
      submit="Disable"
      danger
      run={() => api.delete("/v1/ingress")}
    >
      <p>All HTTP routes stop answering. The settings and certificates are kept.</p>
    </DialogButton>
  ) : (
    <DialogButton key="on" variant="primary" label="Enable" title="Enable the ingress" submit="Enable" run={enable}>
      <Input label="HTTP port" name="http" defaultValue={settings.http_port} {...port} />
      <Input label="HTTPS port" name="https" defaultValue={settings.https_port} {...port} />
    </DialogButton>
  );
}
