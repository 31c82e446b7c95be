import { useApi } from "../../api/query";
import { useCan } from "../../api/session";
import type { ComposeText, Revision, Service } from "../../api/types";
import { Badge } from "../../components/Badge";
import { Picker } from "../../components/Field";
import { Card } from "../../components/Page";
import { Empty, Loaded } from "../../components/States";
import { Table, textColumn, type Column } from "../../components/Table";
import { Time } from "../../components/Values";
import { useParam } from "../../util/url";
import { Diff } from "../../widgets/Diff";
import { imageText, serviceApi } from "./parts";
import { RollBack } from "./Rollout";

/** By default it compares the latest revision with the one before it. */
function Comparison({ service, numbers }: { service: Service; numbers: string[] }) {
  const known = (number: string) => numbers.find((other) => other === number);
  const [wantedTo, setTo] = useParam("to");
  const [wantedFrom, setFrom] = useParam("from");
  const to = known(wantedTo) ?? numbers[0] ?? "";
  const from = known(wantedFrom) ?? numbers[numbers.indexOf(to) + 1] ?? to;
  const before = useApi<ComposeText>(`${serviceApi(service)}/revisions/${from}/compose`, { once: true });
  const after = useApi<ComposeText>(`${serviceApi(service)}/revisions/${to}/compose`, { once: true });
  const options = numbers.map((number): [string, string] => [number, `Revision ${number}`]);
  const pickers = (
    <>
      <Picker label="Compare from" value={from} onChange={setFrom} options={options} />
      <span className="muted">to</span>
      <Picker label="Compare to" value={to} onChange={setTo} options={options} />
    </>
  );
  return (
    <Card title="Changes" actions={pickers} flush>
      <Loaded read={before}>
        {(old) => <Loaded read={after}>{(next) => <Diff before={old.text} after={next.text} />}</Loaded>}
      </Loaded>
    </Card>
  );
}

export function Revisions({ service }: { service: Service }) {
  const canDeploy = useCan()("deploy", service.stack);
  const revisions = useApi<Revision[]>(`${serviceApi(service)}/revisions`);
  const numbers = revisions.data?.map(({ revision }) => String(revision)) ?? [];
  const columns: Column<Revision>[] = [
    {
      title: "Revision",
      cell: ({ revision, current }) => (
        <span className="row">
          <strong>{revision}</strong>
          {current && <Badge tone="info">current</Badge>}
        </span>
      ),
    },
    { title: "Created", cell: (revision) => <Time time={revision.created} /> },
    textColumn("Author", (revision) => revision.author, { secondary: true }),
    textColumn("Reason", (revision) => revision.cause, { secondary: true }),
    textColumn("Image", (revision) => imageText(revision.image), { secondary: true }),
    {
      title: "",
      align: "right",
      cell: ({ revision, current }) => canDeploy && !current && <RollBack service={service} to={revision} />,
    },
  ];
  return (
    <>
      <Card flush>
        <Loaded read={revisions}>
          {(rows) => (
            <Table
              rows={rows}
              columns={columns}
              rowKey={(row) => row.revision}
              empty={<Empty title="No revisions" />}
            />
          )}
        </Loaded>
      </Card>
      {numbers.length > 1 && <Comparison service={service} numbers={numbers} />}
    </>
  );
}
