import { ScrollText } from "lucide-react";
import { useApi } from "../../api/query";
import type { AuditEntry } from "../../api/types";
import { StateBadge } from "../../components/Badge";
import { Filter, Picker } from "../../components/Field";
import { Card } from "../../components/Page";
import { Empty, Loaded } from "../../components/States";
import { Table, textColumn, type Column } from "../../components/Table";
import { Time } from "../../components/Values";
import { count } from "../../util/format";
import { useParam } from "../../util/url";

const ENTRIES_MAX = 1000;
/** Denied requests add entries without changing the fleet. */
const POLL_INTERVAL_MS = 5000;

const COLUMNS: Column<AuditEntry>[] = [
  { title: "Time", cell: (entry) => <Time time={entry.time} /> },
  textColumn("Actor", (entry) => `${entry.actor} ${entry.source}`, {
    cell: ({ actor, source }) => (
      <>
        {actor}
        <small>{source}</small>
      </>
    ),
  }),
  textColumn("Action", ({ action, object }) => `${action} ${object}`, {
    cell: ({ action, object }) => (
      <>
        <strong>{action}</strong>
        <small>{object}</small>
      </>
    ),
  }),
  textColumn("Result", (entry) => entry.result, {
    cell: (entry) => (
      <>
        <StateBadge state={entry.result} />
        {entry.count > 1 && ` ×${entry.count}`}
      </>
    ),
  }),
  textColumn("Detail", (entry) => entry.detail, { secondary: true }),
];

export function Audit() {
  const [filter, setFilter] = useParam("q");
  const [result, setResult] = useParam("result");
  const entries = useApi<AuditEntry[]>("/v1/audit", {
    params: { result, last: ENTRIES_MAX },
    everyMs: POLL_INTERVAL_MS,
  });
  const actions = (
    <>
      <Filter label="Filter entries" value={filter} onChange={setFilter} />
      <Picker
        label="Result"
        value={result}
        onChange={setResult}
        options={[["", "All results"], "ok", "denied", "failed"]}
      />
    </>
  );
  return (
    <Card
      title={entries.data?.length === ENTRIES_MAX ? `The latest ${count(ENTRIES_MAX)} entries` : "Audit log"}
      actions={actions}
      flush
    >
      <Loaded read={entries}>
        {(all) => (
          <Table
            rows={[...all].reverse()}
            columns={COLUMNS}
            rowKey={(entry) => entry.id}
            filter={filter}
            empty={
              <Empty icon={ScrollText} title="No entries">
                Changes, logins, shells and denied requests are recorded here.
              </Empty>
            }
          />
        )}
      </Loaded>
    </Card>
  );
}
