// Registries and certificates.

import { api } from "../../api/client";
import { useCan } from "../../api/session";
import type { Certificate, Registry } from "../../api/types";
import type { Fields } from "../../components/Action";
import { StateBadge } from "../../components/Badge";
import { Input, TextArea } from "../../components/Field";
import { textColumn } from "../../components/Table";
import { Time } from "../../components/Values";
import { base64 } from "../../util/format";
import { path } from "../../util/url";
import { AddButton, nameColumn, RemoveButton, ResourceList } from "../../widgets/ResourceList";

export function Registries() {
  const canManage = useCan()("manage");
  const add = (fields: Fields) =>
    api.put(path`/v1/registries/${fields("address")}`, { username: fields("username"), password: fields("password") });
  return (
    <ResourceList<Registry>
      title="Registries"
      url="/v1/registries"
      rowKey={(registry) => registry.address}
      about="Hosts use these credentials to pull private images."
      columns={[
        nameColumn("Address", (registry) => registry.address),
        textColumn("User name", (registry) => registry.username),
      ]}
      rowActions={({ address }) =>
        canManage && (
          <RemoveButton name={address} url={path`/v1/registries/${address}`}>
            Hosts can no longer pull private images from this registry.
          </RemoveButton>
        )
      }
      add={
        canManage && (
          <AddButton title="Add registry" run={add}>
            <Input label="Address" name="address" required placeholder="registry.example.com" />
            <Input label="User name" name="username" required />
            <Input label="Password or token" name="password" type="password" autoComplete="new-password" required />
          </AddButton>
        )
      }
    />
  );
}

export function Certificates() {
  const canManage = useCan()("manage");
  const add = (fields: Fields) =>
    api.put(path`/v1/certificates/${fields("name")}`, { chain_pem: fields("chain"), key_pem: base64(fields("key")) });
  return (
    <ResourceList<Certificate>
      title="Certificates"
      url="/v1/certificates"
      rowKey={({ name, source, server }) => `${name} ${source} ${server}`}
      about="The ingress serves HTTPS with certificates that you upload or that it orders through ACME."
      columns={[
        nameColumn("Name", (certificate) => certificate.name),
        textColumn("State", (certificate) => certificate.state, {
          cell: ({ state, error }) => (
            <>
              <StateBadge state={state} />
              {error && <small>{error}</small>}
            </>
          ),
        }),
        textColumn("Host names", (certificate) => certificate.hosts.join(", "), { secondary: true }),
        textColumn("Source", ({ source, server }) => (server ? `${source} (server)` : source), { secondary: true }),
        textColumn("Expires", (certificate) => certificate.expires, {
          cell: (certificate) => <Time time={certificate.expires} />,
        }),
      ]}
      rowActions={({ name }) =>
        canManage && (
          <RemoveButton name={name} url={path`/v1/certificates/${name}`}>
            The ingress stops serving this certificate.
          </RemoveButton>
        )
      }
      add={
        canManage && (
          <AddButton title="Upload certificate" run={add}>
            <Input label="Name" name="name" required hint="A certificate with the same name is replaced." />
            <TextArea label="Certificate" name="chain" required hint="In PEM format, followed by its intermediates." />
            <TextArea
              label="Private key"
              name="key"
              required
              autoComplete="off"
              hint="In PEM format, without a passphrase."
            />
          </AddButton>
        )
      }
    />
  );
}
