import { api } from "../../api/client";
import { useCan } from "../../api/session";
import type { Network } from "../../api/types";
import type { Fields } from "../../components/Action";
import { Labels } from "../../components/Badge";
import { Checkbox, Input, TextArea } from "../../components/Field";
import { textColumn } from "../../components/Table";
import { parsePairs } from "../../util/format";
import { path } from "../../util/url";
import { AddButton, nameColumn, RemoveButton, ResourceList, usedByColumn } from "../../widgets/ResourceList";

export function Networks() {
  const canDeploy = useCan()("deploy");
  const add = (fields: Fields) =>
    api.post("/v1/networks", {
      name: fields("name"),
      internal: fields("internal") !== "",
      labels: parsePairs(fields("labels")),
    });
  return (
    <ResourceList<Network>
      title="Networks"
      url="/v1/networks"
      rowKey={(network) => network.name}
      about="Two services can connect only if they share a network."
      columns={[
        nameColumn("Name", (network) => network.name),
        textColumn("Stack", (network) => network.stack, { secondary: true }),
        textColumn("Outbound", (network) => (network.internal ? "blocked" : "open")),
        usedByColumn(),
        { title: "Labels", secondary: true, cell: (network) => <Labels labels={network.labels} /> },
      ]}
      rowActions={({ name, created }) =>
        canDeploy &&
        created && (
          <RemoveButton name={name} url={path`/v1/networks/${name}`}>
            A network that a service uses cannot be removed.
          </RemoveButton>
        )
      }
      add={
        canDeploy && (
          <AddButton title="Create network" run={add}>
            <Input label="Name" name="name" required hint="Stacks refer to it with external: true." />
            <TextArea label="Labels" name="labels" rows={2} hint="Optional. One NAME=VALUE per line." />
            <Checkbox label="Internal: no access to addresses outside the fleet" name="internal" />
          </AddButton>
        )
      }
    />
  );
}
