import { api } from "../../api/client";
import { DEFAULT_ENVIRONMENT, environment, environmentUrl } from "../../api/environment";
import { queryClient } from "../../api/query";
import { useCan } from "../../api/session";
import type { Environment } from "../../api/types";
import type { Fields } from "../../components/Action";
import { Badge } from "../../components/Badge";
import { Input } from "../../components/Field";
import { textColumn } from "../../components/Table";
import { path } from "../../util/url";
import { AddButton, RemoveButton, ResourceList } from "../../widgets/ResourceList";

async function create(fields: Fields) {
  await api.post("/v1/environments", {
    name: fields("name"),
    overlay_pool: fields("overlay_pool") || undefined,
    vip_pool: fields("vip_pool") || undefined,
  });
  // The sidebar lists the environments of the identity.
  await queryClient.invalidateQueries({ queryKey: ["identity"] });
}

export function Environments() {
  const isAdmin = useCan()("admin");
  return (
    <ResourceList<Environment>
      title="Environments"
      url="/v1/environments"
      rowKey={(row) => row.name}
      about="An environment has its own hosts, stacks and members."
      columns={[
        {
          title: "Name",
          value: (row) => row.name,
          cell: ({ name }) => (
            <span className="row">
              <a className="name" href={environmentUrl(name)}>
                {name}
              </a>
              {name === environment && <Badge tone="info">current</Badge>}
            </span>
          ),
        },
        textColumn("Hosts", (row) => row.hosts),
        textColumn("Stacks", (row) => row.stacks),
        textColumn("Containers", (row) => row.containers, { secondary: true }),
        textColumn("Container network", (row) => row.overlay_pools.join(", "), { secondary: true }),
      ]}
      rowActions={({ name }) =>
        isAdmin &&
        name !== DEFAULT_ENVIRONMENT &&
        name !== environment && (
          <RemoveButton name={name} url={path`/v1/environments/${name}`}>
            The environment must be empty. Its members and keys are removed with it.
          </RemoveButton>
        )
      }
      add={
        isAdmin && (
          <AddButton title="Create environment" run={create}>
            <Input label="Name" name="name" required />
            <Input
              label="Container network"
              name="overlay_pool"
              placeholder="10.44.0.0/16"
              hint="Optional. By default the server chooses a free range."
            />
            <Input label="VIP range" name="vip_pool" placeholder="10.45.0.0/16" hint="Optional." />
          </AddButton>
        )
      }
    />
  );
}
