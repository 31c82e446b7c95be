const integer = new Intl.NumberFormat("en");

export function count(value: number): string {
  return integer.format(value);
}

export function plural(value: number, noun: string, nouns = `${noun}s`): string {
  return `${count(value)} ${value === 1 ? noun : nouns}`;
}

/** At most three significant digits, without trailing zeros. */
export function short(value: number): string {
  return Math.abs(value) >= 100 ? count(Math.round(value)) : String(Number(value.toFixed(value >= 10 ? 1 : 2)));
}

export function bytes(value: number): string {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  const power = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(1, value)) / 10));
  return `${short(value / 1024 ** power)} ${units[power]}`;
}

export function percent(value: number): string {
  return `${value >= 10 ? Math.round(value) : Number(value.toFixed(1))}%`;
}

export function relativeTime(time: string, nowMs: number): string {
  const seconds = (nowMs - Date.parse(time)) / 1000;
  const size = Math.abs(seconds);
  if (size < 60) return "just now";
  const amount =
    size < 3600
      ? `${Math.floor(size / 60)} min`
      : size < 2 * 86400
        ? `${Math.floor(size / 3600)} h`
        : plural(Math.floor(size / 86400), "day");
  return seconds > 0 ? `${amount} ago` : `in ${amount}`;
}

/** A first word with a digit is a name, such as `h1` or `shop-web-1`, and keeps its case. */
export function capitalize(text: string): string {
  return /^\S*\d/.test(text) ? text : text.charAt(0).toUpperCase() + text.slice(1);
}

export function base64(text: string): string {
  return btoa(Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join(""));
}

/** Whether every word of `filter` occurs in `text`, ignoring case. */
export function matches(text: string, filter: string): boolean {
  const lower = text.toLowerCase();
  return filter
    .toLowerCase()
    .split(/\s+/)
    .every((word) => lower.includes(word));
}

/** Assigns a name to one of `buckets` colours. Names that differ only in a final digit get different ones. */
export function colorIndex(name: string, buckets: number): number {
  return [...name].reduce((sum, character) => sum + character.charCodeAt(0), 0) % buckets;
}

/** Parses one `NAME=VALUE` per line. Empty lines and comments are skipped. */
export function parsePairs(text: string): Record<string, string> {
  const lines = text.split(/\r?\n/).filter((line) => !/^\s*(#|$)/.test(line));
  const pairs = lines.map((line) => {
    const at = line.indexOf("=");
    if (at < 1) throw new Error(`"${line}" is not of the form NAME=VALUE.`);
    return [line.slice(0, at).trim(), line.slice(at + 1)] as const;
  });
  return Object.fromEntries(pairs);
}

/** The patch that turns `before` into `after`. It has only the pairs that differ, and null for a removed one. */
export function changedPairs(before: Record<string, string>, after: Record<string, string>) {
  const removed = Object.keys(before).filter((name) => !Object.hasOwn(after, name));
  const changed = Object.entries(after).filter(([name, value]) => before[name] !== value);
  return Object.fromEntries<string | null>([...removed.map((name) => [name, null] as const), ...changed]);
}
