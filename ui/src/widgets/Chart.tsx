import { useEffect, useRef, useState } from "react";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import { Card } from "../components/Page";
import { themeValue, useTheme } from "../util/theme";

export interface ChartKind {
  title: string;
  series: { label: string; color: `--${string}` }[];
  format: (value: number) => string;
  /** The axis reaches at least this far, so that noise does not look like load. */
  topMin: number;
  isBinary?: boolean;
}

const BINARY_STEPS = Array.from({ length: 50 }, (_, power) => 2 ** power);
const clock = new Intl.DateTimeFormat(undefined, { hour: "2-digit", minute: "2-digit", hourCycle: "h23" });
/** The server keeps this much history. */
const WINDOW_S = 600;

function options(
  { series, format, topMin, isBinary }: ChartKind,
  box: HTMLElement,
  onCursor: (index: number | null) => void,
): uPlot.Options {
  const axis = { stroke: themeValue("--muted"), font: `11px ${themeValue("--font")}`, ticks: { show: false } };
  return {
    width: box.clientWidth,
    height: box.clientHeight,
    padding: [10, 12, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false } },
    scales: {
      x: { range: (_, __, last) => [last - WINDOW_S, last] },
      y: { range: (_, __, max) => [0, Math.max(topMin, max * 1.15)] },
    },
    axes: [
      {
        ...axis,
        size: 28,
        space: 42,
        incrs: [60, 120, 300],
        grid: { show: false },
        values: (_, ticks) => ticks.map((tick) => clock.format(tick * 1000)),
      },
      {
        ...axis,
        size: 66,
        incrs: isBinary ? BINARY_STEPS : undefined,
        grid: { stroke: themeValue("--border"), width: 1 },
        values: (_, ticks) => ticks.map(format),
      },
    ],
    series: [
      {},
      ...series.map(({ color }) => ({
        stroke: themeValue(color),
        fill: `${themeValue(color)}1f`,
        width: 1.5,
        points: { show: false },
      })),
    ],
    hooks: { setCursor: [(plot) => onCursor(plot.cursor.idx ?? null)] },
  };
}

/** A time series. The header shows the latest values, or those under the pointer. */
export default function Chart({ kind, data }: { kind: ChartKind; data: uPlot.AlignedData }) {
  const box = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(null);
  const [cursor, setCursor] = useState<number | null>(null);
  const theme = useTheme();
  useEffect(() => {
    const parent = box.current!;
    const created = (plot.current = new uPlot(
      options(kind, parent, setCursor),
      [[], ...kind.series.map(() => [])],
      parent,
    ));
    const resizes = new ResizeObserver(() =>
      created.setSize({ width: parent.clientWidth, height: parent.clientHeight }),
    );
    resizes.observe(parent);
    return () => {
      resizes.disconnect();
      created.destroy();
    };
  }, [kind, theme]);
  useEffect(() => plot.current?.setData(data), [data, kind, theme]);

  const legend = kind.series.map(({ label, color }, index) => {
    const value = data[index + 1]?.[cursor ?? data[0].length - 1];
    return (
      <span key={label} className="legend">
        <span className="dot" style={{ background: `var(${color})` }} />
        <span className="muted">{label}</span> {typeof value === "number" ? kind.format(value) : "–"}
      </span>
    );
  });
  return (
    <Card title={kind.title} actions={legend} flush>
      <div ref={box} className="chart" role="img" aria-label={`${kind.title} in the last 10 minutes`} />
    </Card>
  );
}
