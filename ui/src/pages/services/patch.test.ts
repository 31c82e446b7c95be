import { expect, test } from "vitest";
import { draftOf, patchOf } from "./patch";

const initial = draftOf({
  image: "a:1",
  mode: { kind: "replicated", replicas: 2 },
  environment: { A: "1\r\n#", B: "" },
});
const withVariables = (...pairs: [string, string][]) =>
  patchOf(initial, { ...initial, variables: pairs.map(([name, value], id) => ({ id, name, value })) });

test("a patch has only the edited fields", () => {
  expect(patchOf(initial, { ...initial, replicas: "0" })).toEqual({ replicas: 0, environment: {} });
  expect(withVariables(["A", "1\r\n#"], ["C", ""], ["", ""])).toEqual({ environment: { B: null, C: "" } });
});

test("input that would be lost is rejected", () => {
  expect(() => withVariables(["A", "1"], ["A", "2"])).toThrow("listed twice");
  expect(() => withVariables(["", "1"])).toThrow("no name");
  expect(() => patchOf(initial, { ...initial, replicas: "" })).toThrow("Enter the number");
});
