// Why a container is on its host, or why it has none.

import { useApi } from "../../api/query";
import type { Container, Score, Why } from "../../api/types";
import { Badge } from "../../components/Badge";
import { LinkButton } from "../../components/Button";
import { Card } from "../../components/Page";
import { Loaded, Message, Notice } from "../../components/States";
import { Table, textColumn, type Column } from "../../components/Table";
import { Time } from "../../components/Values";
import { capitalize, percent, plural } from "../../util/format";
import { path } from "../../util/url";
import { HostLink } from "../../widgets/Containers";

/** The reason of a pending container, and the changes that would let it start. */
export function PendingNotice({ container: { name, stack, reason } }: { container: Container }) {
  const changes = useApi<Why>(path`/v1/containers/${name}/why`).data?.change ?? [];
  const actions = changes.length > 0 && (
    <>
      <LinkButton small to="/hosts">
        Open hosts
      </LinkButton>
      <LinkButton small to={path`/stacks/${stack}/compose`}>
        Open the Compose file
      </LinkButton>
    </>
  );
  return (
    <Notice tone="warn" actions={actions}>
      <strong>{name} is pending.</strong> {reason && <Message text={`${capitalize(reason)}.`} />}
      {changes.length > 0 && (
        <p>
          <Message text={`To schedule it, ${changes.join(", and ")}.`} />
        </p>
      )}
    </Notice>
  );
}

function Decision({ why: { host, decision, decided } }: { why: Why }) {
  if (!decision) return <p className="card-body muted">No scheduling decision was recorded.</p>;
  const columns: Column<Score>[] = [
    {
      title: "Best hosts",
      cell: (score) => (
        <span className="row">
          <HostLink name={score.host} />
          {score.host === host && <Badge tone="info">chosen</Badge>}
        </span>
      ),
    },
    textColumn("Replicas", (score) => score.of_service),
    textColumn("Reserved", (score) => percent(score.reserved_permille / 10)),
    textColumn("Containers", (score) => score.containers, { secondary: true }),
    textColumn("Unmet preferences", (score) => score.given_up.join(", "), { secondary: true }),
  ];
  const excluded = decision.refused.map(
    ({ hosts, reason, names }) => `${hosts === 1 ? names[0] : plural(hosts, "host")} ${reason}`,
  );
  return (
    <>
      <div className="card-body">
        <p>
          The scheduler evaluated {plural(decision.hosts, "host")} <Time time={decided} />.
          {excluded.length > 0 && ` Excluded at that time: ${excluded.join("; ")}.`}
        </p>
      </div>
      <Table rows={decision.scores} columns={columns} rowKey={(score) => score.host} empty={null} />
    </>
  );
}

export function Placement({ name }: { name: string }) {
  return (
    <Card title="Placement" flush>
      <Loaded read={useApi<Why>(path`/v1/containers/${name}/why`)}>{(why) => <Decision why={why} />}</Loaded>
    </Card>
  );
}
