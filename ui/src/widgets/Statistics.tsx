import { ChartLine } from "lucide-react";
import { lazy, Suspense } from "react";
import { currentData, useApi, type Read } from "../api/query";
import type { Stats, UsageHistory, UsagePoint, UsageRow } from "../api/types";
import { Badge } from "../components/Badge";
import { Card } from "../components/Page";
import { Empty, Loaded, Loading, Notice } from "../components/States";
import { Table, type Column } from "../components/Table";
import { bytes, percent } from "../util/format";
import type { ChartKind } from "./Chart";

const Chart = lazy(() => import("./Chart"));

/** Agents take a sample at this interval. */
const SAMPLE_INTERVAL_MS = 5000;

type Scope = { stack?: string; service?: string; host?: string };

export const cores = (value: number) => percent(value * 100);
const rate = (value: number) => `${bytes(value)}/s`;

const CHARTS: [ChartKind, (keyof UsagePoint)[]][] = [
  [
    { title: "CPU", series: [{ label: "Of one core", color: "--series-1" }], format: cores, topMin: 0.05 },
    ["cpu_cores"],
  ],
  [
    {
      title: "Memory",
      series: [{ label: "Used", color: "--series-2" }],
      format: bytes,
      topMin: 2 ** 20,
      isBinary: true,
    },
    ["memory_bytes"],
  ],
  [
    {
      title: "Network",
      series: [
        { label: "In", color: "--series-3" },
        { label: "Out", color: "--series-4" },
      ],
      format: rate,
      topMin: 1024,
      isBinary: true,
    },
    ["rx_bytes_per_second", "tx_bytes_per_second"],
  ],
];

const COLUMNS: Column<UsageRow>[] = [
  { title: "Name", value: (row) => row.name, cell: (row) => <span className="name">{row.name}</span> },
  {
    title: "CPU",
    align: "right",
    value: (row) => row.usage.cpu_cores,
    cell: (row) => used(cores, row.usage.cpu_cores, row.cpu_limit_cores),
  },
  {
    title: "Memory",
    align: "right",
    value: (row) => row.usage.memory_bytes,
    cell: (row) => used(bytes, row.usage.memory_bytes, row.memory_limit_bytes),
  },
  {
    title: "Network in",
    align: "right",
    secondary: true,
    value: (row) => row.usage.rx_bytes_per_second,
    cell: (row) => rate(row.usage.rx_bytes_per_second),
  },
  {
    title: "Network out",
    align: "right",
    secondary: true,
    value: (row) => row.usage.tx_bytes_per_second,
    cell: (row) => rate(row.usage.tx_bytes_per_second),
  },
  {
    title: "OOM kills",
    align: "right",
    value: (row) => row.usage.oom_kills,
    cell: ({ usage }) => (usage.oom_kills > 0 ? <Badge tone="bad">{usage.oom_kills}</Badge> : 0),
  },
];

export function used(format: (value: number) => string, value: number, limit?: number | null) {
  return (
    <>
      {format(value)}
      {limit != null && <span className="muted"> of {format(limit)}</span>}
    </>
  );
}

export function useStats(by: "container" | "service" | "host", scope: Scope = {}, enabled = true): Read<Stats> {
  return useApi<Stats>("/v1/stats", { params: { by, ...scope }, everyMs: SAMPLE_INTERVAL_MS, enabled });
}

/** An object without a current sample has no row. */
export function rowsByName(read: Read<Stats>): Map<string, UsageRow> {
  return new Map(currentData(read)?.rows.map((row) => [row.name, row]));
}

/** Inserts an empty point where samples are missing, so that the line has a gap there. */
function withGaps({ points, interval_seconds }: UsageHistory): (Partial<UsagePoint> & { time_ms: number })[] {
  return points.flatMap((point, index) => {
    const hasGap = point.time_ms - (points[index - 1] ?? point).time_ms > 2500 * interval_seconds;
    return hasGap ? [{ time_ms: point.time_ms - 1000 * interval_seconds }, point] : [point];
  });
}

function Charts({ history }: { history: UsageHistory }) {
  if (history.points.length === 0) {
    return (
      <Card>
        <Empty icon={ChartLine} title="No statistics yet">
          Running containers are sampled every 5 seconds.
        </Empty>
      </Card>
    );
  }
  const points = withGaps(history);
  const times = points.map((point) => point.time_ms / 1000);
  return (
    <Suspense fallback={<Loading />}>
      <div className="charts">
        {CHARTS.map(([kind, fields]) => (
          <Chart
            key={kind.title}
            kind={kind}
            data={[times, ...fields.map((field) => points.map((point) => point[field] ?? null))]}
          />
        ))}
      </div>
    </Suspense>
  );
}

/** Charts of the last ten minutes, and the current values of each container. */
export function Statistics(scope: Scope) {
  const history = useApi<UsageHistory>("/v1/stats/history", { params: scope, everyMs: SAMPLE_INTERVAL_MS });
  const current = useStats("container", scope);
  return (
    <>
      {current.data?.warnings.map((warning) => (
        <Notice key={warning} tone="warn">
          {warning}
        </Notice>
      ))}
      <Loaded read={history}>{(data) => <Charts history={data} />}</Loaded>
      <Card title="Containers" flush>
        <Loaded read={current}>
          {({ rows }) => (
            <Table
              rows={rows}
              columns={COLUMNS}
              rowKey={(row) => row.name}
              empty={<Empty title="No container has a current sample" />}
            />
          )}
        </Loaded>
      </Card>
    </>
  );
}
