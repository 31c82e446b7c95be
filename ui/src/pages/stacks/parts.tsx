// Parts of the stack list that the overview also shows.

import { Layers, Plus, Store } from "lucide-react";
import { Link } from "react-router";
import { useCan } from "../../api/session";
import type { Stack } from "../../api/types";
import { LinkButton } from "../../components/Button";
import { Empty } from "../../components/States";
import { textColumn, type Column } from "../../components/Table";
import { Replicas } from "../../components/Values";
import { stackState } from "../../util/states";
import { path } from "../../util/url";
import { ProblemBadge } from "../../widgets/Problems";

export const STACK_COLUMNS: Column<Omit<Stack, "generation">>[] = [
  {
    title: "Stack",
    value: (stack) => stack.name,
    cell: ({ name }) => (
      <Link className="name" to={path`/stacks/${name}`}>
        {name}
      </Link>
    ),
  },
  {
    title: "State",
    value: stackState,
    cell: (stack) => <ProblemBadge isStack name={stack.name} state={stackState(stack)} />,
  },
  textColumn("Services", (stack) => stack.services, { secondary: true }),
  { title: "Replicas", value: (stack) => stack.desired, cell: (stack) => <Replicas {...stack} /> },
];

export function DeployButtons() {
  const can = useCan();
  return (
    <>
      {can("deploy", "*") && (
        <LinkButton to="/catalog" icon={Store}>
          Browse the catalog
        </LinkButton>
      )}
      {can("deploy", "*") && (
        <LinkButton to="/deploy" icon={Plus} variant="primary">
          New stack
        </LinkButton>
      )}
    </>
  );
}

export function NoStacks() {
  return (
    <Empty icon={Layers} title="No stacks yet" action={<DeployButtons />}>
      A stack is an application that is described by a Compose file. Deploy one here or with <code>remuda up</code>.
    </Empty>
  );
}
