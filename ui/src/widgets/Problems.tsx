// The server's problems on the pages of hosts, stacks and services.

import { currentData, useApi, type Read } from "../api/query";
import type { StatusProblem } from "../api/types";
import { StateBadge } from "../components/Badge";
import { Message, Notice } from "../components/States";
import { capitalize } from "../util/format";
import { problemsOf, unreadNotice, withProblems } from "../util/problems";
import { NextSteps } from "./NextSteps";

/** Many problems begin without a change of the fleet's state, and the list is too costly to reload at each change. */
const INTERVAL_MS = 5000;
const NOTICES_SHOWN = 5;

interface Subject {
  /** A host, a stack or `stack/service`. */
  name: string;
  isStack?: boolean;
}

function useAllProblems(): Read<StatusProblem[]> {
  return useApi<StatusProblem[]>("/v1/problems", { everyMs: INTERVAL_MS });
}

function useProblems({ name, isStack }: Subject): StatusProblem[] {
  return problemsOf(currentData(useAllProblems()) ?? [], name, isStack);
}

export function ProblemBadge({ state, ...subject }: Subject & { state: string }) {
  return <StateBadge state={withProblems(state, useProblems(subject))} />;
}

export function ProblemNotices(subject: Subject) {
  const problems = useProblems(subject);
  const unread = unreadNotice(useAllProblems().error);
  if (unread) return <Notice tone="warn">{unread}</Notice>;
  return problems.slice(0, NOTICES_SHOWN).map((problem) => {
    const { id, object, severity, message, fix } = problem;
    return (
      <Notice key={id} tone={severity === "critical" ? "bad" : "warn"} actions={<NextSteps problem={problem} />}>
        <Message text={`${subject.isStack ? `${object}: ${message}` : capitalize(message)}. Next: ${fix}`} />
      </Notice>
    );
  });
}
