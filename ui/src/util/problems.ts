// The server's list of problems, grouped for display.

import type { StatusProblem } from "../api/types";

export interface ProblemGroup {
  root: StatusProblem;
  effects: StatusProblem[];
}

/** In the order of each group's first member. A problem whose cause is not in the list counts as a root. */
export function byCause(problems: StatusProblem[]): ProblemGroup[] {
  const byId = new Map(problems.map((problem) => [problem.id, problem]));
  const groups = new Map<StatusProblem, StatusProblem[]>();
  for (const problem of problems) {
    const root = (problem.caused_by ? byId.get(problem.caused_by) : undefined) ?? problem;
    groups.set(root, [...(groups.get(root) ?? []), ...(root === problem ? [] : [problem])]);
  }
  return [...groups].map(([root, effects]) => ({ root, effects }));
}

/** A page shows these from the object itself, which is more current. */
const SHOWN_BY_OBJECT = [
  "host-not-ready",
  "host-dead",
  "host-error",
  "tunnel-fault",
  "service-down",
  "service-degraded",
  "service-starting",
  "update-paused",
];

/** The problems of a host, a service or a stack's services that the object itself does not show. */
export function problemsOf(all: StatusProblem[], name: string, isStack = false): StatusProblem[] {
  const matches = (object: string) => (isStack ? object.startsWith(`${name}/`) : object === name);
  // A volume can have the name of a host.
  return all.filter(
    ({ object, area, kind = "" }) => matches(object) && area !== "volumes" && !SHOWN_BY_OBJECT.includes(kind),
  );
}

/** An object with a problem is not shown as healthy or ready. */
export function withProblems(state: string, problems: StatusProblem[]): string {
  return problems.length > 0 && ["healthy", "ready"].includes(state) ? "degraded" : state;
}

/** The notice for a list of problems that failed to load. An unreachable server (status 0) has a warning of its own. */
export function unreadNotice(error: { status: number; message: string } | null): string | undefined {
  if (!error || error.status === 0) return undefined;
  return `Problems may be missing from this page, because their list failed to load: ${error.message}`;
}
