/** The entries of a published block list, without comments and ipsum's counts. The server validates them. */
export function listEntries(text: string): string[] {
  const entry = (line: string) =>
    line
      .replace(/[#;].*/s, "")
      .trim()
      .replace(/^(\S+)\s+\d+$/, "$1");
  return text.split("\n").map(entry).filter(Boolean);
}
