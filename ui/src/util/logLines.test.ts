import { expect, test } from "vitest";
import { LINE_MAX_CHARS, LogSplitter, merge } from "./logLines";

test("a line that arrives in pieces is one line, with its container", () => {
  const splitter = new LogSplitter(true);
  expect(splitter.push("shop-web-1 | a")).toEqual([]);
  expect(splitter.push(" | b\nshop-web-2 | c")).toMatchObject([{ source: "shop-web-1", text: "a | b" }]);
  expect(splitter.end()).toMatchObject([{ source: "shop-web-2", text: "c" }]);
});

test("a single container cannot pose as another one", () => {
  expect(new LogSplitter(false).push("shop-db-1 | x\n")).toMatchObject([{ source: "", text: "shop-db-1 | x" }]);
});

test("escape sequences and direction marks are removed", () => {
  const [line] = new LogSplitter(false).push("\x1b[1;31mred\x1b[0m\x1b]0;title\x07\t\u202eend\r\n");
  expect(line?.text).toBe("red\tend");
});

test("a colour lasts until it is reset, and only in its own container", () => {
  const lines = new LogSplitter(true).push("a | \x1b[32mone\nb | two\na | three\x1b[m four\n");
  const green = "rgb(0, 187, 0)";
  expect(lines.map(({ spans }) => spans.map(({ style }) => style.color))).toEqual([
    [green],
    [undefined],
    [green, undefined],
  ]);
});

test("colours cannot hide text or multiply elements", () => {
  const spans = (text: string) => new LogSplitter(false).push(`${text}\n`)[0]?.spans;
  expect(spans("\x1b[30;8mx")).toEqual([{ text: "x", style: { color: "rgb(128, 128, 128)" } }]);
  expect(spans("\x1b[37;47mx")?.[0]?.style).toEqual({
    color: "rgb(102, 102, 102)",
    backgroundColor: "rgb(255,255,255)",
  });
  expect(spans("\x1b[31mx".repeat(500))).toEqual([{ text: "x".repeat(500), style: {} }]);
});

test("output without line breaks is not buffered for ever", () => {
  expect(new LogSplitter(false).push("x".repeat(LINE_MAX_CHARS + 1))).toHaveLength(1);
});

test("the latest lines of all containers are kept in order of time", () => {
  const line = (source: string, second: number) => `${source} | 2026-01-10T12:00:0${second}.000Z at ${second}\n`;
  const lines = new LogSplitter(true).push(line("a", 2) + line("a", 4) + line("b", 1) + line("b", 3));
  expect(merge([], lines, 3).map(({ text }) => text)).toEqual(["at 2", "at 3", "at 4"]);
});
