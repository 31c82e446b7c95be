import { Download, Pause, Play } from "lucide-react";
import { memo, useEffect, useLayoutEffect, useRef, useState, type ReactNode } from "react";
import { ApiError, stream, withParams } from "../api/client";
import { Button } from "../components/Button";
import { Checkbox, Filter } from "../components/Field";
import { Card } from "../components/Page";
import { colorIndex, matches } from "../util/format";
import { LogSplitter, merge, type LogLine } from "../util/logLines";
import { useParam } from "../util/url";

const TAIL_LINES = 200;
const LINES_MAX = 2000;
/** Lines are rendered in batches, however fast they arrive. */
const RENDER_INTERVAL_MS = 150;
const RECONNECT_MS = 3000;
const SOURCE_COLORS = 6;

/** Follows a log. `end` says why the stream is over. */
function useLog(url: string, hasSources: boolean) {
  const [log, setLog] = useState<{ lines: LogLine[]; end?: string }>({ lines: [] });
  const [attempt, setAttempt] = useState(0);
  // eslint-disable-next-line react-hooks/set-state-in-effect -- It runs only when another log is selected.
  useEffect(() => setLog({ lines: [] }), [url]);
  useEffect(() => {
    const stop = new AbortController();
    const splitter = new LogSplitter(hasSources);
    let lines: LogLine[] = [];
    let rendered = lines;
    let retry: number | undefined;
    const append = (added: LogLine[]) => (lines = merge(lines, added, LINES_MAX));
    const render = setInterval(() => {
      if (lines !== rendered) setLog({ lines: (rendered = lines) });
    }, RENDER_INTERVAL_MS);
    const finish = (end: string, shouldRetry: boolean) => {
      if (stop.signal.aborted) return;
      clearInterval(render);
      append(splitter.end());
      setLog((shown) => ({ lines: lines.length > 0 ? lines : shown.lines, end }));
      if (shouldRetry) retry = window.setTimeout(() => setAttempt((count) => count + 1), RECONNECT_MS);
    };
    stream(url, stop.signal, (text) => append(splitter.push(text))).then(
      () => finish("The log has ended.", false),
      (error: Error) => {
        const isRejected = error instanceof ApiError && error.status > 0 && error.status < 500;
        finish(isRejected ? error.message : "The connection was lost. Reconnecting…", !isRejected);
      },
    );
    return () => {
      stop.abort();
      clearInterval(render);
      clearTimeout(retry);
    };
  }, [url, hasSources, attempt]);
  return { ...log, reconnect: () => setAttempt(attempt + 1) };
}

const Line = memo(function Line({ line, showsTime }: { line: LogLine; showsTime: boolean }) {
  return (
    <div>
      {showsTime && <span className="log-note">{line.time} </span>}
      {line.source && <span className={`source-${colorIndex(line.source, SOURCE_COLORS)}`}>{line.source} </span>}
      {line.spans.map(({ text, style }, index) => (
        <span key={index} style={style}>
          {text}
        </span>
      ))}
      {line.text === "" && " "}
    </div>
  );
});

function download(name: string, lines: LogLine[]) {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(
    new Blob(lines.map(({ source, time, text }) => `${source && `${source} | `}${time} ${text}\n`)),
  );
  link.download = `${name}.log`;
  link.click();
  URL.revokeObjectURL(link.href);
}

/** The log of the stack, service or container at the API path `of`. */
export function Logs({ of, name, picker }: { of: string; name: string; picker?: ReactNode }) {
  const [filter, setFilter] = useParam("q");
  const [timestamps, setTimestamps] = useParam("timestamps");
  const url = withParams(`${of}/logs`, { follow: true, tail: TAIL_LINES, timestamps: true });
  const { lines, end, reconnect } = useLog(url, !of.startsWith("/v1/containers/"));
  const [paused, setPaused] = useState<LogLine[] | null>(null);
  // eslint-disable-next-line react-hooks/set-state-in-effect -- It runs only when another log is selected.
  useEffect(() => setPaused(null), [url]);
  const shown = (paused ?? lines).filter((line) => matches(`${line.source} ${line.text}`, filter));

  const view = useRef<HTMLDivElement>(null);
  const isAtEnd = useRef(true);
  useLayoutEffect(() => {
    if (isAtEnd.current) view.current?.scrollTo(0, view.current.scrollHeight);
  });
  const actions = (
    <>
      {picker}
      <Filter label="Filter lines" value={filter} onChange={setFilter} />
      <Checkbox
        label="Timestamps"
        checked={timestamps === "true"}
        onChange={(event) => setTimestamps(event.target.checked ? "true" : "")}
      />
      {end ? (
        <Button onClick={reconnect}>Reconnect</Button>
      ) : (
        <Button icon={paused ? Play : Pause} onClick={() => setPaused(paused ? null : lines)}>
          {paused ? "Resume" : "Pause"}
        </Button>
      )}
      <Button
        icon={Download}
        aria-label="Download these lines"
        disabled={shown.length === 0}
        onClick={() => download(name, shown)}
      />
    </>
  );
  const idle = lines.length > 0 ? "No line matches the filter." : "Waiting for output…";
  return (
    <Card title="Logs" actions={actions} flush>
      <div
        ref={view}
        className="console log"
        role="log"
        aria-label="Log lines"
        aria-live="off"
        tabIndex={0}
        onScroll={({ currentTarget: box }) =>
          (isAtEnd.current = box.scrollHeight - box.scrollTop - box.clientHeight < 30)
        }
      >
        {shown.map((line) => (
          <Line key={line.id} line={line} showsTime={timestamps === "true"} />
        ))}
        {(end || shown.length === 0) && <div className="log-note">{end ?? idle}</div>}
      </div>
    </Card>
  );
}
