import { Copy } from "lucide-react";
import { useLocation } from "react-router";
import { withParams } from "../api/client";
import { useCan } from "../api/session";
import type { StatusProblem } from "../api/types";
import { ActionButton } from "../components/Action";
import { LinkButton } from "../components/Button";
import { commandOf, nextSteps } from "../util/nextSteps";

/** Links to the other pages that help with a problem. If there is none, it offers the fix's command or the events. */
export function NextSteps({ problem }: { problem: StatusProblem }) {
  const can = useCan();
  const { pathname } = useLocation();
  const steps = nextSteps(problem).filter(([, to, needs]) => to !== pathname && (!needs || can(needs)));
  const command = commandOf(problem.fix);
  if (steps.length === 0 && command) {
    const copy = () => navigator.clipboard.writeText(command);
    return <ActionButton small icon={Copy} label="Copy the command" done={`Copied \`${command}\``} run={copy} />;
  }
  if (steps.length === 0) steps.push(["See the events", withParams("/events", { q: problem.object })]);
  return steps.map(([label, to]) => (
    <LinkButton small key={to} to={to}>
      {label}
    </LinkButton>
  ));
}
