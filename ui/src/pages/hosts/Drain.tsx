import { ArrowDownToLine, Play } from "lucide-react";
import { api } from "../../api/client";
import { useApi } from "../../api/query";
import { useCan } from "../../api/session";
import type { DrainPlan, Host } from "../../api/types";
import { ActionButton, DialogButton } from "../../components/Action";
import { Badge, toneOf } from "../../components/Badge";
import { Card } from "../../components/Page";
import { Loaded, Notice } from "../../components/States";
import { Table, textColumn, type Column } from "../../components/Table";
import { path } from "../../util/url";

const COLUMNS: Column<DrainPlan["containers"][number]>[] = [
  textColumn("Container", (container) => container.name),
  {
    title: "Result",
    cell: ({ action, to, reason, data_left_behind: data }) => (
      <>
        <Badge tone={toneOf(action)}>{{ move: `moves to ${to}`, wait: "waits", stop: "stops" }[action]}</Badge>
        {reason && <small>{reason}</small>}
        {data.length > 0 && <small>Data that does not move: {data.join(", ")}</small>}
      </>
    ),
  },
];

function Preview({ host }: { host: string }) {
  return (
    <Loaded read={useApi<DrainPlan>(path`/v1/hosts/${host}/drain-plan`, { once: true })}>
      {({ containers, down, interrupted }) => (
        <>
          {down.length > 0 && <Notice tone="bad">Down until the host is active again: {down.join(", ")}</Notice>}
          {interrupted.length > 0 && (
            <Notice tone="warn">Interrupted until a replacement has started: {interrupted.join(", ")}</Notice>
          )}
          {containers.length > 0 && (
            <Card flush>
              <Table
                rows={containers}
                columns={COLUMNS}
                rowKey={(container) => container.name}
                pageSize={8}
                empty={null}
              />
            </Card>
          )}
        </>
      )}
    </Loaded>
  );
}

/** Drains an active host after a preview, or activates a drained or paused one. */
export function Availability({ host: { name, availability }, small }: { host: Host; small?: boolean }) {
  const set = (wanted: Host["availability"]) => () => api.patch(path`/v1/hosts/${name}`, { availability: wanted });
  if (!useCan()("manage")) return null;
  return (
    <>
      {availability !== "active" && (
        <ActionButton
          small={small}
          icon={Play}
          label="Activate"
          done={`${name} accepts containers again`}
          run={set("active")}
        />
      )}
      {availability !== "drain" && (
        <DialogButton
          wide
          small={small}
          icon={ArrowDownToLine}
          label="Drain"
          title={`Drain ${name}`}
          submit="Drain"
          danger
          done={`Draining ${name}`}
          run={set("drain")}
        >
          <p>The host's containers move to other hosts, and it gets no new ones until you activate it.</p>
          <Preview host={name} />
        </DialogButton>
      )}
    </>
  );
}
