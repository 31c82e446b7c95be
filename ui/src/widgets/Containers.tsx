import { Box, RotateCw, ScrollText, SquareTerminal } from "lucide-react";
import type { ReactNode } from "react";
import { Link } from "react-router";
import { api } from "../api/client";
import { useApi } from "../api/query";
import { useCan } from "../api/session";
import type { Container } from "../api/types";
import { DialogButton } from "../components/Action";
import { StateBadge } from "../components/Badge";
import { LinkButton, type ButtonLook } from "../components/Button";
import { Empty, Loaded } from "../components/States";
import { Table, textColumn, type Column } from "../components/Table";
import { Time } from "../components/Values";
import { bytes } from "../util/format";
import { containerState } from "../util/states";
import { containerPage, path } from "../util/url";
import { cores, rowsByName, useStats } from "./Statistics";

export function HostLink({ name }: { name?: string | null }) {
  const can = useCan();
  return name && can("read") ? <Link to={path`/hosts/${name}`}>{name}</Link> : (name ?? "–");
}

export function Replace({ name, ...look }: ButtonLook & { name: string; label?: string }) {
  return (
    <DialogButton
      {...look}
      icon={RotateCw}
      title={`Replace ${name}`}
      submit="Replace"
      done={`Replacing ${name}`}
      run={() => api.post(path`/v1/containers/${name}/restart`)}
    >
      <p>The container is stopped, and a new one with the same configuration takes its place.</p>
    </DialogButton>
  );
}

function Actions({ container }: { container: Container }) {
  const can = useCan();
  const { name } = container;
  const tab = (segment: string) => `${containerPage(name)}/${segment}`;
  if (!container.host) return null;
  return (
    <>
      <LinkButton small variant="ghost" icon={ScrollText} label={`Logs of ${name}`} to={tab("logs")} />
      {can("deploy", container.stack) && (
        <>
          <LinkButton small variant="ghost" icon={SquareTerminal} label={`Shell in ${name}`} to={tab("shell")} />
          <Replace small variant="ghost" name={name} />
        </>
      )}
    </>
  );
}

type Props = { children?: ReactNode } & ({ stack: string; service: string } | { host: string });

/** The containers of a service or of a host. The children explain an empty list. */
export function Containers({ children, ...scope }: Props) {
  const isOfHost = "host" in scope;
  const containers = useApi<Container[]>("/v1/containers", { params: scope });
  const stats = rowsByName(useStats("container", isOfHost ? scope : { service: `${scope.stack}/${scope.service}` }));
  const usage = (
    title: string,
    field: "cpu_cores" | "memory_bytes",
    format: (value: number) => string,
  ): Column<Container> => ({
    title,
    align: "right",
    secondary: true,
    value: ({ name }) => stats.get(name)?.usage[field] ?? -1,
    cell: ({ name }) => {
      const row = stats.get(name);
      return row ? format(row.usage[field]) : <span className="muted">–</span>;
    },
  });
  const columns: Column<Container>[] = [
    {
      title: "Container",
      value: (row) => row.name,
      cell: (row) => (
        <>
          <Link className="name" to={containerPage(row.name)}>
            {row.name}
          </Link>
          {row.reason && <small>{row.reason}</small>}
        </>
      ),
    },
    { title: "State", value: containerState, cell: (row) => <StateBadge state={containerState(row)} /> },
    ...(isOfHost
      ? []
      : [
          textColumn<Container>("Host", (row) => row.host, {
            secondary: true,
            cell: (row) => <HostLink name={row.host} />,
          }),
        ]),
    textColumn("Address", (row) => row.ip, { secondary: true }),
    usage("CPU", "cpu_cores", cores),
    usage("Memory", "memory_bytes", bytes),
    textColumn("Restarts", (row) => row.restarts, { align: "right", secondary: true }),
    textColumn("Started", (row) => row.started, { secondary: true, cell: (row) => <Time time={row.started} /> }),
    { title: "", align: "right", cell: (row) => <Actions container={row} /> },
  ];
  return (
    <Loaded read={containers}>
      {(rows) => (
        <Table
          rows={rows}
          columns={columns}
          rowKey={(row) => row.name}
          empty={
            <Empty icon={Box} title="No containers">
              {children}
            </Empty>
          }
        />
      )}
    </Loaded>
  );
}
