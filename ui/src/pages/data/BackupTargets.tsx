import { useState } from "react";
import { api } from "../../api/client";
import { useCan } from "../../api/session";
import type { Target } from "../../api/types";
import type { Fields } from "../../components/Action";
import { Badge } from "../../components/Badge";
import { Checkbox, Input, TextArea } from "../../components/Field";
import { textColumn } from "../../components/Table";
import { Time } from "../../components/Values";
import { path } from "../../util/url";
import { AddButton, nameColumn, RemoveButton, ResourceList, usedByColumn } from "../../widgets/ResourceList";

const S3_FIELDS = [
  { name: "AWS_ACCESS_KEY_ID", label: "Access key ID", required: true },
  { name: "AWS_SECRET_ACCESS_KEY", label: "Secret access key", required: true, type: "password" },
  { name: "AWS_SESSION_TOKEN", label: "Session token", hint: "Optional.", type: "password" },
  { name: "AWS_DEFAULT_REGION", label: "Region", hint: "Optional." },
];

const REST_FIELDS = [
  { name: "RESTIC_REST_USERNAME", label: "User", hint: "Optional." },
  { name: "RESTIC_REST_PASSWORD", label: "Password of the user", hint: "Optional.", type: "password" },
];

function add(fields: Fields) {
  // OpenSSH rejects a key without a final newline.
  const file = (name: string) => (fields(name) ? `${fields(name).trim()}\n` : undefined);
  const variables = (all: { name: string }[], prefix = "") =>
    Object.fromEntries(all.map(({ name }) => [name, fields(prefix + name).trim() || undefined]));
  const isPruned = fields("prune_location") !== "" || REST_FIELDS.some(({ name }) => fields(`prune_${name}`));
  const prune = { location: fields("prune_location") || undefined, variables: variables(REST_FIELDS, "prune_") };
  return api.post("/v1/volume-targets", {
    prune: isPruned ? prune : undefined,
    name: fields("name"),
    replace: fields("replace") !== "",
    server_password: fields("server_password") || undefined,
    repository: {
      location: fields("location"),
      password: fields("password"),
      variables: variables([...S3_FIELDS, ...REST_FIELDS]),
      ca_certificate: file("ca"),
      ssh_key: file("ssh_key"),
      known_hosts: file("known_hosts"),
    },
  });
}

export function BackupTargets() {
  const isAdmin = useCan()("admin");
  return (
    <ResourceList<Target>
      title="Backup targets"
      param="targets"
      url="/v1/volume-targets"
      rowKey={(target) => target.name}
      about="Volumes are backed up to a restic repository, which an administrator adds."
      columns={[
        nameColumn("Name", (target) => target.name),
        textColumn("Repository", (target) => target.repository, {
          cell: (target) => <code>{target.repository || "hidden"}</code>,
        }),
        usedByColumn(true),
        textColumn("Last check", (target) => target.checked, {
          cell: ({ checked, error, only_on: onlyOn }) => (
            <>
              {error ? <Badge tone="bad">failed</Badge> : checked ? <Time time={checked} /> : "none yet"}
              <small>{error ?? (onlyOn && `only ${onlyOn} has the directory`)}</small>
            </>
          ),
        }),
        textColumn("Server backups", (target) => (target.has_server_backups ? "yes" : "no"), { secondary: true }),
      ]}
      rowActions={({ name }) =>
        isAdmin && (
          <RemoveButton name={name} url={path`/v1/volume-targets/${name}`}>
            The repository keeps its snapshots. You need its password to add it again.
          </RemoveButton>
        )
      }
      add={
        isAdmin && (
          <AddButton title="Add target" run={add}>
            <TargetFields />
          </AddButton>
        )
      }
    />
  );
}

function TargetFields() {
  const [location, setLocation] = useState("");
  const password = { type: "password", autoComplete: "new-password" };
  return (
    <>
      <Input label="Name" name="name" required />
      <Input
        label="Repository"
        name="location"
        required
        onChange={(event) => setLocation(event.target.value)}
        hint="s3:https://HOST/BUCKET, rest:https://HOST/PATH, sftp:USER@HOST:PATH, or a directory that all hosts share."
      />
      {location.startsWith("s3:") && (
        <>
          {S3_FIELDS.map((field) => (
            <Input key={field.name} {...field} autoComplete={field.type ? "new-password" : "off"} />
          ))}
          <TextArea label="CA certificate" name="ca" rows={2} hint="Optional. In PEM format, for a private CA." />
        </>
      )}
      {location.startsWith("rest:") && <RestFields />}
      {location.startsWith("sftp:") && (
        <>
          <TextArea
            label="SSH key"
            name="ssh_key"
            required
            autoComplete="off"
            hint="A private key without a passphrase."
          />
          <TextArea
            label="Known hosts"
            name="known_hosts"
            rows={2}
            required
            hint="The server's lines of a known_hosts file."
          />
        </>
      )}
      <Input
        label="Password"
        name="password"
        required
        {...password}
        hint="Keep it outside the fleet. A restore is impossible without it."
      />
      <Input
        label="Password for server backups"
        name="server_password"
        {...password}
        hint="Optional. If set, the server uploads its own backups too."
      />
      <Checkbox label="Replace a target of the same name" name="replace" />
    </>
  );
}

function RestFields() {
  const autoComplete = (type?: string) => (type ? "new-password" : "off");
  return (
    <>
      {REST_FIELDS.map((field) => (
        <Input key={field.name} {...field} autoComplete={autoComplete(field.type)} />
      ))}
      <TextArea label="CA certificate" name="ca" rows={2} hint="Optional. In PEM format, for a private CA." />
      <Input
        label="Repository for pruning"
        name="prune_location"
        hint="If the address above is append-only: where the servers delete snapshots. No host receives it."
      />
      {REST_FIELDS.map(({ name, label, type }) => (
        <Input
          key={name}
          name={`prune_${name}`}
          label={`${label} for pruning`}
          type={type}
          autoComplete={autoComplete(type)}
        />
      ))}
    </>
  );
}
