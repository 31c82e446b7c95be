import { Activity } from "lucide-react";
import type { Params } from "../api/client";
import { useApi } from "../api/query";
import type { FleetEvent } from "../api/types";
import { Badge, type Tone } from "../components/Badge";
import { Filter } from "../components/Field";
import { Card } from "../components/Page";
import { Empty, Loaded } from "../components/States";
import { Table, textColumn, type Column } from "../components/Table";
import { Time } from "../components/Values";
import { useParam } from "../util/url";

const EVENTS_MAX = 500;

export function eventTone({ kind }: FleetEvent): Tone {
  if (/fail|dead|unhealthy|lost|expired|oom/.test(kind)) return "bad";
  if (/suspect|pending|paused|roll(ed)?-?back|expiring|eject/.test(kind)) return "warn";
  return /-(ready|healthy)$/.test(kind) ? "ok" : "neutral";
}

export const noEvents = (
  <Empty icon={Activity} title="No events yet">
    Deployments, failures and other changes appear here.
  </Empty>
);

const COLUMNS: Column<FleetEvent>[] = [
  { title: "Time", cell: (event) => <Time time={event.time} /> },
  {
    title: "Event",
    secondary: true,
    value: (event) => event.kind,
    cell: (event) => <Badge tone={eventTone(event)}>{event.kind}</Badge>,
  },
  {
    title: "Object",
    value: (event) => event.object,
    cell: (event) => (
      <>
        <span className="name">{event.object}</span>
        <small className="phone-only">{event.kind}</small>
      </>
    ),
  },
  textColumn("Message", (event) => event.message),
  textColumn("Caused by", (event) => event.actor, { secondary: true }),
];

/** The latest events that match `scope`, newest first. */
export function Events({ scope }: { scope?: Params }) {
  const [filter, setFilter] = useParam("q");
  const events = useApi<FleetEvent[]>("/v1/events", { params: { ...scope, last: EVENTS_MAX } });
  return (
    <Card title="Latest events" actions={<Filter label="Filter events" value={filter} onChange={setFilter} />} flush>
      <Loaded read={events}>
        {(all) => (
          <Table
            rows={[...all].reverse()}
            columns={COLUMNS}
            rowKey={(event) => event.id}
            filter={filter}
            empty={noEvents}
          />
        )}
      </Loaded>
    </Card>
  );
}
