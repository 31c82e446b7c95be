import { RefreshCw } from "lucide-react";
import { api } from "../../api/client";
import { useCan } from "../../api/session";
import type { Catalog } from "../../api/types";
import { ActionButton, type Fields } from "../../components/Action";
import { Input, TextArea } from "../../components/Field";
import { textColumn } from "../../components/Table";
import { Time } from "../../components/Values";
import { path } from "../../util/url";
import { AddButton, RemoveButton, ResourceList } from "../../widgets/ResourceList";

const SETTINGS = ["url", "branch", "username", "password", "ssh_key", "ca_certificate"];

function add(fields: Fields) {
  return api.put(
    path`/v1/catalogs/${fields("name")}`,
    Object.fromEntries(SETTINGS.map((name) => [name, fields(name)])),
  );
}

export function Repositories() {
  const canManage = useCan()("manage");
  return (
    <ResourceList<Catalog>
      title="Repositories"
      url="/v1/catalogs"
      rowKey={(catalog) => catalog.name}
      about="A repository holds catalog entries in Rancher's layout."
      columns={[
        {
          title: "Name",
          value: (catalog) => catalog.name,
          cell: ({ name, error }) => (
            <>
              <span className="name">{name}</span>
              {error && <small className="error">{error}</small>}
            </>
          ),
        },
        textColumn("Source", ({ url, branch }) => (url ? `${url}${branch && ` (${branch})`}` : "built in"), {
          secondary: true,
        }),
        textColumn("Entries", (catalog) => catalog.entries),
        { title: "Refreshed", secondary: true, cell: (catalog) => <Time time={catalog.refreshed} /> },
      ]}
      rowActions={({ name, url }) =>
        canManage &&
        url && (
          <>
            <ActionButton
              small
              variant="ghost"
              icon={RefreshCw}
              label="Refresh"
              done={`Refreshed ${name}`}
              run={() => api.post(path`/v1/catalogs/${name}/refresh`)}
            />
            <RemoveButton name={name} url={path`/v1/catalogs/${name}`}>
              Stacks that were installed from it keep running, but get no upgrades.
            </RemoveButton>
          </>
        )
      }
      add={
        canManage && (
          <AddButton title="Add repository" run={add}>
            <Input label="Name" name="name" required />
            <Input label="Git URL" name="url" required placeholder="https://git.example.com/team/catalog.git" />
            <Input label="Branch" name="branch" hint="Optional. The default is the repository's default branch." />
            <details>
              <summary>Private repository</summary>
              <div className="column">
                <Input label="User name" name="username" />
                <Input label="Password or token" name="password" type="password" autoComplete="new-password" />
                <TextArea label="SSH private key" name="ssh_key" />
                <TextArea
                  label="CA certificate"
                  name="ca_certificate"
                  hint="Only if the server does not trust the repository's certificate."
                />
              </div>
            </details>
          </AddButton>
        )
      }
    />
  );
}
