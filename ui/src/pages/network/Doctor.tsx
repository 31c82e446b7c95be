// Runs the checks of `remuda doctor` on the hosts. They send probes, so they start only on request.

import { useState } from "react";
import type { Params } from "../../api/client";
import { useApi } from "../../api/query";
import type { AnswersCheckup, DoctorCheck, Host } from "../../api/types";
import { fieldsOf, type Fields } from "../../components/Action";
import { StateBadge } from "../../components/Badge";
import { Button } from "../../components/Button";
import { Input, Select } from "../../components/Field";
import { Card } from "../../components/Page";
import { Message, Notice } from "../../components/States";
import { textColumn, type Column } from "../../components/Table";
import { plural } from "../../util/format";
import { HostLink } from "../../widgets/Containers";
import { ListCard } from "../../widgets/ResourceList";

type Row = DoctorCheck & { host: string };

const WORST_FIRST = ["fail", "warn", "ok"];

function rowsOf({ rows }: AnswersCheckup): Row[] {
  const all = rows.flatMap(({ host, checks, links }) => [
    ...links.map((link) => ({ ...link, host, section: "Tunnel", check: `tunnel to ${link.peer}` })),
    ...checks.map((check) => ({ ...check, host })),
  ]);
  return all.sort((a, b) => WORST_FIRST.indexOf(a.verdict) - WORST_FIRST.indexOf(b.verdict));
}

const COLUMNS: Column<Row>[] = [
  textColumn("Host", (row) => row.host, { cell: (row) => <HostLink name={row.host} /> }),
  textColumn("Result", (row) => row.verdict, { cell: (row) => <StateBadge state={row.verdict} /> }),
  textColumn("Check", (row) => `${row.section} ${row.check} ${row.message}`, {
    cell: ({ check, message, cure }) => (
      <span className="breakable">
        <strong>{check}:</strong> <Message text={message} />
        {cure && (
          <small>
            Fix: <Message text={cure} />
          </small>
        )}
      </span>
    ),
  }),
];

export function Doctor() {
  const hosts = useApi<Host[]>("/v1/hosts", { once: true }).data ?? [];
  const [params, setParams] = useState<Params>();
  const read = useApi<AnswersCheckup>("/v1/doctor", { params, once: true, enabled: params !== undefined });
  const run = (fields: Fields) => {
    const next = { host: fields("host"), egress: fields("egress"), resolve: fields("resolve") };
    if (JSON.stringify(next) === JSON.stringify(params)) void read.refetch();
    else setParams(next);
  };
  return (
    <>
      <Card title="Check hosts, tunnels, DNS and outbound traffic">
        <form className="column" onSubmit={(event) => run(fieldsOf(event))}>
          <div className="grid">
            <Select label="Host" name="host" options={[["", "All hosts"], ...hosts.map(({ name }) => name)]} />
            <Input
              label="Connect to"
              name="egress"
              placeholder="ADDRESS:PORT"
              hint="Optional. By default, a container pings its host's gateway."
            />
            <Input label="Resolve" name="resolve" hint="Optional. A name that a container looks up." />
          </div>
          <div className="row">
            <Button type="submit" variant="primary" busy={read.isFetching}>
              Run checks
            </Button>
          </div>
        </form>
      </Card>
      {read.isSuccess && !read.isFetching && <Summary answers={read.data} />}
      {params && (
        <ListCard
          title="Results"
          read={read}
          rows={rowsOf}
          columns={COLUMNS}
          pageSize={25}
          about="No host has answered."
          rowKey={(row) => `${row.host} ${row.check} ${row.message}`}
        />
      )}
    </>
  );
}

function Summary({ answers }: { answers: AnswersCheckup }) {
  const rows = rowsOf(answers);
  const [failed = 0, warned = 0, passed = 0] = WORST_FIRST.map(
    (verdict) => rows.filter((row) => row.verdict === verdict).length,
  );
  const missing = (answers.unanswered ?? []).map((reason) => `No answer from ${reason}`);
  return (
    <Notice tone={failed || missing.length ? "bad" : warned || !passed ? "warn" : "ok"}>
      {[
        `${plural(answers.rows.length, "host")} checked: ${failed} failed, ${plural(warned, "warning")}, ${passed} passed.`,
        ...missing,
      ].join("\n")}
    </Notice>
  );
}
