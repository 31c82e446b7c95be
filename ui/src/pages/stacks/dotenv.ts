// Writes variables as the text of a `.env` file. Only the server parses such text.

import { parsePairs } from "../../util/format";

/** The file name that the server gives to errors in the text. */
export const DOTENV_FILE = "<dotenv>";

const NAME = /^[\w.-]+$/;
const PLAIN_VALUE = /^[\w@%+=:,./-]*$/;
const ESCAPES: Record<string, string> = { "\n": "n", "\r": "r", "\t": "t" };

function quote(value: string): string {
  if (PLAIN_VALUE.test(value)) return value;
  return `"${value.replace(/[\\"$\n\r\t]/g, (character) => `\\${ESCAPES[character] ?? character}`)}"`;
}

/** `unlisted` has the variables whose names cannot be written in such a file. */
export function printDotenv(variables: Record<string, string>): { text: string; unlisted: Record<string, string> } {
  const pairs = Object.entries(variables);
  const lines = pairs.filter(([name]) => NAME.test(name)).map(([name, value]) => `${name}=${quote(value)}`);
  return { text: lines.join("\n"), unlisted: Object.fromEntries(pairs.filter(([name]) => !NAME.test(name))) };
}

/** Converts the variables of a draft from release 0.2.0, whose `NAME=VALUE` lines had literal values. */
export function fromLiteralLines(text: string, multiline: Record<string, string>) {
  const lines = text.split(/\r?\n/);
  const isPair = (line: string) => /^\s*[^\s#=][^=]*=/.test(line);
  const printed = printDotenv({ ...multiline, ...parsePairs(lines.filter(isPair).join("\n")) });
  const others = lines.filter((line) => !isPair(line));
  return { variables: [printed.text, ...others].filter(Boolean).join("\n"), unlisted: printed.unlisted };
}
