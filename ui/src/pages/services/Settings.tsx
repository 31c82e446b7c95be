// What a service gives its containers: variables, mounts, networks and limits.

import { Eye, EyeOff } from "lucide-react";
import { useState } from "react";
import type { ServiceSpec } from "../../api/types";
import { Button } from "../../components/Button";
import { Card, Facts } from "../../components/Page";
import { Table, textColumn, type Column } from "../../components/Table";
import { limitsOf, looksSecret, mountsOf, networksOf, type MountRow } from "./spec";

const MOUNT_COLUMNS: Column<MountRow>[] = [
  textColumn("Path", (mount) => mount.target, { cell: (mount) => <code>{mount.target}</code> }),
  textColumn("Source", (mount) => mount.source, { cell: (mount) => <code>{mount.source}</code> }),
  textColumn("Type", (mount) => mount.type),
];

const none = (what: string) => <p className="card-body muted">The service has no {what}.</p>;

function Variables({ pairs }: { pairs: [string, string][] }) {
  const [showsAll, setShowsAll] = useState(false);
  const columns: Column<[string, string]>[] = [
    { title: "Name", cell: ([name]) => <code>{name}</code> },
    {
      title: "Value",
      cell: (pair) => (showsAll || !looksSecret(pair) ? <pre>{pair[1]}</pre> : <span className="muted">hidden</span>),
    },
  ];
  const toggle = pairs.some(looksSecret) && (
    <Button small icon={showsAll ? EyeOff : Eye} onClick={() => setShowsAll(!showsAll)}>
      {showsAll ? "Hide passwords" : "Show all values"}
    </Button>
  );
  return (
    <Card title="Variables" actions={toggle} flush>
      <Table rows={pairs} columns={columns} rowKey={([name]) => name} empty={none("variables")} />
    </Card>
  );
}

export function Settings({ spec, anonymous }: { spec: ServiceSpec; anonymous?: string[] }) {
  return (
    <div className="split settings">
      <div className="column">
        <Variables pairs={Object.entries(spec.environment)} />
        <Card title="Mounts" flush>
          <Table
            rows={mountsOf(spec, anonymous)}
            columns={MOUNT_COLUMNS}
            rowKey={(mount) => mount.target}
            empty={none("mounts")}
          />
        </Card>
      </div>
      <div className="column">
        <Card title="Networks">
          <ul>
            {networksOf(spec).map((line) => (
              <li key={line}>{line}</li>
            ))}
          </ul>
        </Card>
        <Card title="Limits per container">
          <Facts facts={limitsOf(spec)} />
        </Card>
      </div>
    </div>
  );
}
