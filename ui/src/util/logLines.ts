// Splits a log stream into lines.

import { colorParser, type Span } from "./colors";

export interface LogLine {
  id: number;
  /** The container, in a stream that merges several. */
  source: string;
  /** In RFC 3339 format, so that it sorts as text. */
  time: string;
  text: string;
  /** The same text with its colours. */
  spans: Span[];
}

/** Longer lines are split, so that output without line breaks cannot exhaust the browser's memory. */
export const LINE_MAX_CHARS = 8192;
/** Each span is an element, so a line with more of them is shown without colours. */
const SPANS_MAX = 100;

// Terminal escape sequences, other control characters, and the marks that reverse the direction of text.
// The group captures the sequences that set colours.
const CONTROL =
  // eslint-disable-next-line no-control-regex
  /(\x1b\[[\d;]*m)|\x1b\[[0-?]*[ -/]*[@-~]|\x1b\][^\x07\x1b]*(?:\x07|\x1b\\)|[\x00-\x08\x0b-\x1f\x7f\u202a-\u202e\u2066-\u2069]/g;

export function plainText(output: string): string {
  return output.replace(CONTROL, "");
}

export class LogSplitter {
  private rest = "";
  private nextId = 0;
  private lastTime = "";
  private readonly parsers = new Map<string, (line: string) => Span[]>();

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
    const source = prefix?.[1] ?? "";
    const parser = this.parsers.get(source) ?? colorParser();
    this.parsers.set(source, parser);
    const spans = parser(rest.slice(stamp?.[0].length).replace(CONTROL, "$1"));
    const text = spans.map((span) => span.text).join("");
    return {
      id: this.nextId++,
      source,
      time: this.lastTime,
      text,
      spans: spans.length > SPANS_MAX ? [{ text, style: {} }] : spans,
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
