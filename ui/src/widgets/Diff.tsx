import { structuredPatch } from "diff";
import { Fragment, useMemo } from "react";
import { Empty } from "../components/States";

const CONTEXT_LINES = 4;
/** The algorithm is quadratic in the number of changed lines. */
const TIME_LIMIT_MS = 1000;

/** A unified diff of two texts. */
export function Diff({ before, after }: { before: string; after: string }) {
  const patch = useMemo(
    () => structuredPatch("", "", before, after, "", "", { context: CONTEXT_LINES, timeout: TIME_LIMIT_MS }),
    [before, after],
  );
  if (!patch) return <Empty title="The differences are too large to display" />;
  if (patch.hunks.length === 0) return <Empty title="The Compose definitions are the same" />;
  return (
    <div className="diff">
      {patch.hunks.map((hunk) => (
        <Fragment key={hunk.newStart}>
          <div className="hunk">{`  Line ${hunk.newStart}`}</div>
          {hunk.lines.map((line, index) => {
            const Tag = line.startsWith("+") ? "ins" : line.startsWith("-") ? "del" : "div";
            return <Tag key={index}>{`${line.charAt(0)} ${line.slice(1)}`}</Tag>;
          })}
        </Fragment>
      ))}
    </div>
  );
}
