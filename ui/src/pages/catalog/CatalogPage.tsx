import { CircleArrowUp, Store } from "lucide-react";
import { Link, Navigate, useParams } from "react-router";
import { useApi } from "../../api/query";
import { useCan } from "../../api/session";
import type { CatalogEntry, CatalogStack } from "../../api/types";
import { Badge } from "../../components/Badge";
import { LinkButton } from "../../components/Button";
import { Filter, Picker } from "../../components/Field";
import { Card, Page, Tabs } from "../../components/Page";
import { Empty, Loaded } from "../../components/States";
import { NoMatch, Table, textColumn, usePage, type Column } from "../../components/Table";
import { colorIndex, matches } from "../../util/format";
import { path, useParam } from "../../util/url";
import { Repositories } from "./Repositories";

const TABS: [string, string][] = [
  ["Browse", ""],
  ["Installed", "installed"],
  ["Repositories", "repositories"],
];
const CARDS_PER_PAGE = 48;
const SERIES_COLORS = 4;

function EntryCard({ entry: { catalog, name, title, description, category, version } }: { entry: CatalogEntry }) {
  return (
    <Link className="card entry" to={path`/catalog/entries/${catalog}/${name}`}>
      <div className="row">
        <span
          className="monogram"
          aria-hidden
          style={{ color: `var(--series-${1 + colorIndex(name, SERIES_COLORS)})` }}
        >
          {[...(title || name)][0]?.toUpperCase()}
        </span>
        <div className="grow">
          <h2>{title || name}</h2>
          <small>
            {catalog} · {version}
          </small>
        </div>
      </div>
      <p className="muted">{description}</p>
      {category && (
        <div>
          <span className="chip">{category}</span>
        </div>
      )}
    </Link>
  );
}

function Browse() {
  const [filter, setFilter] = useParam("q");
  const [category, setCategory] = useParam("category");
  const [catalog, setCatalog] = useParam("catalog");
  const entries = useApi<CatalogEntry[]>("/v1/catalog-entries");
  const all = entries.data ?? [];
  const values = (field: "category" | "catalog") =>
    [...new Set(all.map((entry) => entry[field]))].filter(Boolean).sort();
  const found = all.filter(
    (entry) =>
      (!category || entry.category === category) &&
      (!catalog || entry.catalog === catalog) &&
      matches(`${entry.name} ${entry.title} ${entry.description} ${entry.category}`, filter),
  );
  const [shown, pager] = usePage(found, CARDS_PER_PAGE);
  const none =
    all.length === 0 ? (
      <Empty icon={Store} title="The catalog is empty">
        Add a repository to get applications.
      </Empty>
    ) : (
      <NoMatch />
    );
  return (
    <>
      <div className="row">
        <Filter label="Search the catalog" value={filter} onChange={setFilter} />
        <Picker
          label="Category"
          value={category}
          onChange={setCategory}
          options={[["", "All categories"], ...values("category")]}
        />
        <Picker
          label="Repository"
          value={catalog}
          onChange={setCatalog}
          options={[["", "All repositories"], ...values("catalog")]}
        />
      </div>
      <Loaded read={entries}>
        {() =>
          shown.length === 0 ? (
            <Card>{none}</Card>
          ) : (
            <div className="grid">
              {shown.map((entry) => (
                <EntryCard key={`${entry.catalog}/${entry.name}`} entry={entry} />
              ))}
            </div>
          )
        }
      </Loaded>
      {pager}
    </>
  );
}

function Installed() {
  const canDeploy = useCan()("deploy", "*");
  const columns: Column<CatalogStack>[] = [
    {
      title: "Stack",
      value: (row) => row.stack,
      cell: ({ stack, error }) => (
        <>
          <Link className="name" to={path`/stacks/${stack}`}>
            {stack}
          </Link>
          {error && <small>{error}</small>}
        </>
      ),
    },
    textColumn("Entry", (row) => `${row.catalog}/${row.entry}`, { secondary: true }),
    {
      title: "Version",
      cell: (row) => (
        <span className="row">
          {row.version}
          {row.is_modified && <Badge tone="warn">modified</Badge>}
          {row.upgrades.length > 0 && <Badge tone="info">{row.upgrades.at(-1)} available</Badge>}
        </span>
      ),
    },
    {
      title: "",
      align: "right",
      cell: ({ stack, upgrades, error }) =>
        canDeploy &&
        !error && (
          <LinkButton
            small
            icon={upgrades.length > 0 ? CircleArrowUp : undefined}
            to={path`/catalog/installed/${stack}`}
          >
            {upgrades.length > 0 ? "Upgrade" : "Change answers"}
          </LinkButton>
        ),
    },
  ];
  const empty = (
    <Empty
      icon={Store}
      title="Nothing is installed from a catalog"
      action={<LinkButton to="/catalog">Browse the catalog</LinkButton>}
    />
  );
  return (
    <Card flush>
      <Loaded read={useApi<CatalogStack[]>("/v1/catalog-stacks")}>
        {(rows) => <Table rows={rows} columns={columns} rowKey={(row) => row.stack} empty={empty} />}
      </Loaded>
    </Card>
  );
}

export function CatalogPage() {
  const { tab = "" } = useParams();
  const can = useCan();
  const content = new Map([
    ["", <Browse />],
    ["installed", <Installed />],
    ["repositories", <Repositories />],
  ]).get(tab);
  return (
    <Page title="Catalog" description="Ready-made stacks from git repositories.">
      <Tabs base="/catalog" tabs={TABS.filter(([, segment]) => segment !== "repositories" || can("read"))} />
      {content ?? <Navigate to="/catalog" replace />}
    </Page>
  );
}
