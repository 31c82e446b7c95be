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

test("output without line breaks is not buffered for ever", () => {
  expect(new LogSplitter(false).push("x".repeat(LINE_MAX_CHARS + 1))).toHaveLength(1);
});

test("the latest lines of all containers are kept in order of time", () => {
  const line = (source: string, second: number) => `${source} | 2026-01-10T12:00:0${second}.000Z at ${second}\n`;
  const lines = new LogSplitter(true).push(line("a", 2) + line("a", 4) + line("b", 1) + line("b", 3));
  expect(merge([], lines, 3).map(({ text }) => text)).toEqual(["at 2", "at 3", "at 4"]);
});
