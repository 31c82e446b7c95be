// Splits a log stream into lines of plain text.

export interface LogLine {
  id: number;
  /** The container, in a stream that merges several. */
  source: string;
  /** In RFC 3339 format, so that it sorts as text. */
  time: string;
  text: string;
}

/** Longer lines are split, so that output without line breaks cannot exhaust the browser's memory. */
export const LINE_MAX_CHARS = 8192;

// Terminal escape sequences, other control characters, and the marks that reverse the direction of text.
const CONTROL =
  // eslint-disable-next-line no-control-regex
  /\x1b\[[0-?]*[ -/]*[@-~]|\x1b\][^\x07\x1b]*(?:\x07|\x1b\\)|[\x00-\x08\x0b-\x1f\x7f\u202a-\u202e\u2066-\u2069]/g;

export class LogSplitter {
  private rest = "";
  private nextId = 0;
  private lastTime = "";

  constructor(private readonly hasSources: boolean) {}

  /** Returns the lines that `chunk` completes. */
  push(chunk: string): LogLine[] {
    const lines = (this.rest + chunk).split("\n");
    this.rest = lines.pop() ?? "";
    if (this.rest.length > LINE_MAX_CHARS) {
      lines.push(this.rest);
      this.rest = "";
    }
    return lines.map((line) => this.parse(line));
  }

  /** Returns the last line, if the stream ended without a line break. */
  end(): LogLine[] {
    return this.rest ? this.push("\n") : [];
  }

  private parse(line: string): LogLine {
    const prefix = this.hasSources ? /^(\S+) +\| ?/.exec(line) : null;
    const rest = line.slice(prefix?.[0].length);
    const stamp = /^(\d{4}-\S+Z)(?: |$)/.exec(rest);
    // The continuation of a long line has no time of its own.
    this.lastTime = stamp?.[1] ?? this.lastTime;
    return {
      id: this.nextId++,
      source: prefix?.[1] ?? "",
      time: this.lastTime,
      text: rest.slice(stamp?.[0].length).replace(CONTROL, ""),
    };
  }
}

/** Keeps the latest `max` lines in order of time. The server sends the past lines of one container after another. */
export function merge(lines: LogLine[], added: LogLine[], max: number): LogLine[] {
  return lines
    .concat(added)
    .sort((a, b) => Number(a.time > b.time) - Number(a.time < b.time))
    .slice(-max);
}
