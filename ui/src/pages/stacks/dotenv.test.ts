import { expect, test } from "vitest";
import { fromLiteralLines, printDotenv } from "./dotenv";

test("values are quoted only if the parser would change them", () => {
  expect(printDotenv({ A: "nginx:1.27", B: "", C: "two words" }).text).toBe('A=nginx:1.27\nB=\nC="two words"');
  // The server's test of `dotenv` reads this line back to this value.
  expect(printDotenv({ ODD: " \"a\" 'b' \\n $c $${d} #e\r\n" }).text).toBe(
    'ODD=" \\"a\\" \'b\' \\\\n \\$c \\$\\${d} #e\\r\\n"',
  );
});

test("a name that the file cannot hold keeps its value", () => {
  expect(printDotenv({ "a b": "1", C: "2" })).toEqual({ text: "C=2", unlisted: { "a b": "1" } });
});

test("a draft from release 0.2.0 keeps its values", () => {
  expect(fromLiteralLines("PW=pa$word\na b=1\n# X=1\nunfinished", { KEY: "a\nb" })).toEqual({
    variables: 'KEY="a\\nb"\nPW="pa\\$word"\n# X=1\nunfinished',
    unlisted: { "a b": "1" },
  });
});
