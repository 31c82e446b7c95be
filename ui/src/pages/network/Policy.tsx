// Denied connections, the current rules, and the rules that observed traffic suggests.

import { useState } from "react";
import { Link } from "react-router";
import { currentData, useApi } from "../../api/query";
import { useCan } from "../../api/session";
import type { Connection, Connections, ListedRule, PolicyMode, PolicyOverview, Stack } from "../../api/types";
import { Badge, StateBadge } from "../../components/Badge";
import { Button } from "../../components/Button";
import { Picker } from "../../components/Field";
import { Card } from "../../components/Page";
import { Empty, Loaded, Notices } from "../../components/States";
import { Table, textColumn, type Column } from "../../components/Table";
import { path, servicePage, useParam } from "../../util/url";
import { ListCard, timeColumn } from "../../widgets/ResourceList";
import { AddRule, PolicySettings, RemoveRule } from "./EnvironmentPolicy";
import { RulePlan, type RuleRequest } from "./RulePlan";

/** Hosts report connections at this interval, without a change of the fleet's state. */
const CONNECTIONS_INTERVAL_MS = 5000;

const RULE_COLUMNS: Column<ListedRule>[] = [
  textColumn("Rule", (rule) => rule.name, {
    cell: (rule) => (
      <>
        <code>{rule.name}</code>
        <small className="phone-only">{rule.peers}</small>
      </>
    ),
  }),
  textColumn("Peers", (rule) => rule.peers, { secondary: true }),
  textColumn("Ports", (rule) => rule.ports.join(", ") || "all"),
  textColumn("Action", (rule) => rule.action, {
    cell: ({ action, mode }) =>
      mode === "audit" && action === "deny" ? <Badge tone="warn">audit</Badge> : <StateBadge state={action} />,
  }),
];

function warningsOf({ mode, unenforced_hosts: hosts, unisolated_stacks: stacks }: PolicyOverview): string[] {
  return [
    mode === "audit" && "The environment is in audit mode. Networks and rules drop nothing.",
    hosts.length > 0 && `Policy is not enforced on ${hosts.join(", ")}. Upgrade the agent there.`,
    stacks.length > 0 && `The networks of ${stacks.join(", ")} do not isolate until the next deployment.`,
  ].filter((text) => text !== false);
}

export function Policy() {
  const can = useCan();
  const read = useApi<PolicyOverview>("/v1/policy");
  const policy = currentData(read);
  const [request, setRequest] = useState<RuleRequest>();
  const review = can("deploy") ? setRequest : undefined;
  const removeButton = ({ name }: ListedRule) => {
    const rule = policy?.environment.rules.find((_, position) => name === `environment[${position}]`);
    return rule && <RemoveRule key={JSON.stringify(rule)} name={name} rule={rule} />;
  };
  return (
    <>
      <Notices tone="warn" texts={policy && warningsOf(policy)} />
      <Denied review={review} />
      <ListCard
        title="Rules"
        param="rule"
        read={read}
        rows={({ rules }) => rules}
        rowKey={(rule) => rule.name}
        pageSize={20}
        about="Every service can connect to every other one."
        columns={RULE_COLUMNS}
        rowActions={can("manage") ? removeButton : undefined}
        add={
          policy &&
          can("manage") && (
            <>
              <PolicySettings policy={policy} />
              <AddRule />
            </>
          )
        }
      />
      <Suggestions review={review} />
      {request && <RulePlan request={request} onClose={() => setRequest(undefined)} />}
    </>
  );
}

/** `review` is absent if the user may not change rules. */
interface Props {
  review?: (request: RuleRequest) => void;
}

const source = (row: Connection) => row.client ?? "outside";
const destination = (row: Connection) => row.server ?? row.dns_name ?? row.address;
const portOf = ({ port, protocol }: Connection) => (port ? `${port}/${protocol}` : protocol);
const describe = (row: Connection) => `${source(row)} to ${destination(row)} on ${portOf(row)}`;
const serviceLink = (name?: string | null) => name && <Link to={servicePage(name)}>{name}</Link>;

function Denied({ review }: Props) {
  const read = useApi<Connections>("/v1/connections", { params: { denied: true }, everyMs: CONNECTIONS_INTERVAL_MS });
  const allowButton = (row: Connection) => {
    const { client, server, address, dns_name, protocol, port } = row;
    const title = `Allow ${describe(row)}`;
    const body = { client, server, address, dns_name, protocol, port };
    return (
      <Button
        small
        aria-label={title}
        onClick={() => review?.({ title, submit: "Allow", url: "/v1/policy/allow", body })}
      >
        Allow
      </Button>
    );
  };
  return (
    <>
      <Notices tone="warn" texts={read.data?.warnings} />
      <ListCard<Connections, Connection>
        title="Denied connections"
        read={read}
        rows={({ connections }) => connections}
        pageSize={10}
        rowKey={(row) => `${describe(row)} ${row.address}`}
        about="A connection that a rule denies or audits is listed until it is allowed, or for a week."
        columns={[
          textColumn("Client", source, { cell: (row) => serviceLink(row.client) ?? source(row) }),
          textColumn("Server", destination, {
            cell: (row) => (
              <>
                {serviceLink(row.server) ?? destination(row)}
                {row.dns_name && <small>{row.address}</small>}
              </>
            ),
          }),
          textColumn("Port", portOf),
          textColumn("Rule", (row) => row.rule, { secondary: true }),
          textColumn("Denied", (row) => row.denied, { secondary: true }),
          textColumn("Audited", (row) => row.audited, { secondary: true }),
          timeColumn("Last seen", (row) => row.last_seen),
        ]}
        rowActions={review && allowButton}
      />
    </>
  );
}

function Suggestions({ review }: Props) {
  const stacks = useApi<Stack[]>("/v1/stacks").data ?? [];
  const [stack, setStack] = useParam("stack");
  const url = path`/v1/policy/suggestions/${stack}`;
  const read = useApi<ListedRule[]>(url, { everyMs: CONNECTIONS_INTERVAL_MS, enabled: stack !== "" });
  const button = (submit: string, mode: PolicyMode) =>
    review &&
    stack && (
      <Button onClick={() => review({ title: `Replace the rules of ${stack}`, submit, url, body: { mode } })}>
        {submit}
      </Button>
    );
  const actions = (
    <>
      <Picker
        label="Stack"
        value={stack}
        onChange={setStack}
        options={[["", "Choose a stack"], ...stacks.map(({ name }) => name)]}
      />
      {button("Apply in audit mode", "audit")}
      {button("Enforce", "enforce")}
    </>
  );
  return (
    <Card title="Suggested rules" actions={actions} flush>
      <p className="card-body muted">
        The smallest rules that allow the connections that a stack has made, wanted or not. They replace its current
        rules. In audit mode, they drop nothing.
      </p>
      {stack && (
        <Loaded read={read}>
          {(rules) => (
            <Table
              rows={rules}
              columns={RULE_COLUMNS}
              rowKey={(rule) => rule.name}
              empty={<Empty title="No service of this stack can have rules" />}
            />
          )}
        </Loaded>
      )}
    </Card>
  );
}
