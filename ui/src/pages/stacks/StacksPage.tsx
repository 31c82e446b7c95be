import { Link } from "react-router";
import { currentData, useApi } from "../../api/query";
import type { CatalogStack, FleetStatus, Stack } from "../../api/types";
import { Badge } from "../../components/Badge";
import { Filter } from "../../components/Field";
import { Card, Page } from "../../components/Page";
import { Loaded } from "../../components/States";
import { Table, type Column } from "../../components/Table";
import { plural } from "../../util/format";
import { withoutFinished } from "../../util/states";
import { path, useParam } from "../../util/url";
import { DeployButtons, NoStacks, STACK_COLUMNS } from "./parts";

export function StacksPage() {
  const [filter, setFilter] = useParam("q");
  const stacks = useApi<Stack[]>("/v1/stacks");
  const status = currentData(useApi<FleetStatus>("/v1/status"));
  const installed = useApi<CatalogStack[]>("/v1/catalog-stacks");
  const origins = new Map(installed.data?.map((origin) => [origin.stack, origin]));
  const source: Column<Stack> = {
    title: "Source",
    secondary: true,
    value: ({ name }) => origins.get(name)?.entry ?? "",
    cell: ({ name }) => {
      const origin = origins.get(name);
      if (!origin) return <span className="muted">Compose file</span>;
      return (
        <span className="row">
          {origin.catalog}/{origin.entry} {origin.version}
          {origin.upgrades.length > 0 && (
            <Link to={path`/catalog/installed/${name}`}>
              <Badge tone="info">{origin.upgrades.at(-1)} available</Badge>
            </Link>
          )}
        </span>
      );
    },
  };
  return (
    <Page title="Stacks" description="The applications in this environment." actions={<DeployButtons />}>
      <Card
        title={stacks.data ? plural(stacks.data.length, "stack") : "Stacks"}
        actions={<Filter label="Filter stacks" value={filter} onChange={setFilter} />}
        flush
      >
        <Loaded read={stacks}>
          {(rows) => (
            <Table<Stack>
              rows={rows.map((stack) => withoutFinished(stack, status))}
              columns={[...STACK_COLUMNS, source]}
              rowKey={(stack) => stack.name}
              filter={filter}
              empty={<NoStacks />}
            />
          )}
        </Loaded>
      </Card>
    </Page>
  );
}
