// Members, users and API keys.

import { Pencil } from "lucide-react";
import { useState } from "react";
import { api } from "../../api/client";
import { ROLES, useCan } from "../../api/session";
import type { ApiKey, Member, Role, User } from "../../api/types";
import { DialogButton, type Fields } from "../../components/Action";
import { Checkbox, Input, Select, type Option } from "../../components/Field";
import { textColumn } from "../../components/Table";
import { Time } from "../../components/Values";
import { path } from "../../util/url";
import { AddButton, CredentialDialog, nameColumn, RemoveButton, ResourceList } from "../../widgets/ResourceList";

const ROLE_RIGHTS: Record<Role, string> = {
  "read-only": "view and read logs",
  restricted: "also deploy and open shells",
  member: "also manage hosts, as root",
  owner: "also manage members and keys",
  blocker: "only manage blocked clients",
};

const DAY_S = 86_400;
const LIFETIMES: Option[] = [
  ...[7, 30, 90, 365].map((days): Option => [String(days * DAY_S), `${days} days`]),
  ["", "No expiry"],
];

function RoleSelect({ initial = "read-only", roles = ROLES }: { initial?: Role; roles?: Role[] }) {
  return (
    <Select
      label="Role"
      name="role"
      defaultValue={initial}
      options={roles.map((role) => [role, `${role}: ${ROLE_RIGHTS[role]}`])}
    />
  );
}

const words = (text: string) => text.split(/[\s,]+/).filter(Boolean);

export function Members() {
  const isOwner = useCan()("own");
  const setRole = (kind: string, name: string, fields: Fields) =>
    api.put(path`/v1/members/${kind}/${name}`, { role: fields("role") });
  return (
    <ResourceList<Member>
      title="Members"
      url="/v1/members"
      rowKey={({ kind, name }) => `${kind}/${name}`}
      about="A member is a user or group with a role in this environment."
      columns={[
        nameColumn("Name", (member) => member.name),
        textColumn("Kind", (member) => member.kind, { secondary: true }),
        textColumn("Role", (member) => member.role),
        { title: "Added", secondary: true, cell: (member) => <Time time={member.created} /> },
      ]}
      rowActions={({ kind, name, role }) =>
        isOwner && (
          <>
            <DialogButton
              small
              variant="ghost"
              icon={Pencil}
              title={`Change the role of ${name}`}
              submit="Save"
              run={(fields) => setRole(kind, name, fields)}
            >
              <RoleSelect initial={role} />
            </DialogButton>
            <RemoveButton name={name} url={path`/v1/members/${kind}/${name}`}>
              The {kind} loses its role in this environment at once.
            </RemoveButton>
          </>
        )
      }
      add={
        isOwner && (
          <AddButton title="Add member" run={(fields) => setRole(fields("kind"), fields("name"), fields)}>
            <Input label="Name" name="name" required hint="For a login provider, use NAME@PROVIDER." />
            <Select label="Kind" name="kind" options={["user", "group"]} />
            <RoleSelect />
          </AddButton>
        )
      }
    />
  );
}

/** The form keeps the value that it was opened with, so that saving does not undo a concurrent change. */
function Flag({ label, name, isSet }: { label: string; name: string; isSet: boolean }) {
  const [wasSet] = useState(isSet);
  return (
    <>
      <Checkbox label={label} name={name} defaultChecked={wasSet} />
      <input type="hidden" name={`${name}-initial`} value={wasSet ? "on" : ""} />
    </>
  );
}

/** The value of a `Flag`, if the user changed it. */
function changedFlag(fields: Fields, name: string): boolean | undefined {
  return fields(name) === fields(`${name}-initial`) ? undefined : fields(name) !== "";
}

function EditUser({ user }: { user: User }) {
  const save = (fields: Fields) =>
    api.patch(path`/v1/users/${user.name}`, {
      password: fields("password") || undefined,
      admin: changedFlag(fields, "admin"),
      disabled: changedFlag(fields, "disabled"),
    });
  return (
    <DialogButton
      small
      variant="ghost"
      icon={Pencil}
      title={`Edit ${user.name}`}
      submit="Save"
      done={`Saved ${user.name}`}
      run={save}
    >
      {user.provider === "local" && (
        <Input
          label="New password"
          name="password"
          type="password"
          autoComplete="new-password"
          placeholder="Unchanged"
        />
      )}
      <Flag label="Server administrator" name="admin" isSet={user.admin} />
      <Flag label="Disabled" name="disabled" isSet={user.disabled} />
    </DialogButton>
  );
}

export function Users() {
  const create = (fields: Fields) =>
    api.put(path`/v1/users/${fields("name")}`, {
      password: fields("password"),
      admin: fields("admin") !== "",
      groups: words(fields("groups")),
    });
  return (
    <ResourceList<User>
      title="Users"
      url="/v1/users"
      rowKey={(user) => user.name}
      about="Users log in with a password or through a login provider. To give one access, add them as a member."
      columns={[
        nameColumn("Name", (user) => user.name),
        textColumn("Account", (user) => (user.disabled ? "disabled" : user.admin ? "administrator" : "user")),
        textColumn("Provider", (user) => user.provider, { secondary: true }),
        textColumn("Groups", (user) => user.groups.join(", "), { secondary: true }),
        { title: "Last login", secondary: true, cell: (user) => <Time time={user.last_login} /> },
      ]}
      rowActions={(user) => (
        <>
          <EditUser user={user} />
          <RemoveButton name={user.name} url={path`/v1/users/${user.name}`}>
            The account is removed, and its sessions end.
          </RemoveButton>
        </>
      )}
      add={
        <AddButton title="Create user" run={create}>
          <Input label="Name" name="name" required />
          <Input label="Password" name="password" type="password" autoComplete="new-password" required />
          <Input label="Groups" name="groups" hint="Optional. Separate names with commas." />
          <Checkbox label="Server administrator" name="admin" />
        </AddButton>
      }
    />
  );
}

export function Keys() {
  const isOwner = useCan()("own");
  const [created, setCreated] = useState<{ name: string; key: string }>();
  const create = async (fields: Fields) =>
    setCreated(
      await api.post("/v1/keys", {
        name: fields("name"),
        role: fields("role"),
        stacks: words(fields("stacks")),
        ttl_s: Number(fields("ttl_s")) || undefined,
      }),
    );
  return (
    <>
      <ResourceList<ApiKey>
        title="API keys"
        url="/v1/keys"
        rowKey={(key) => key.name}
        about="Programs and the remuda command authenticate with an API key."
        columns={[
          nameColumn("Name", (key) => key.name),
          textColumn("Role", (key) => (key.admin ? "administrator" : key.role)),
          textColumn("Stacks", (key) => key.stacks?.join(", ") ?? "all", { secondary: true }),
          { title: "Created", secondary: true, cell: (key) => <Time time={key.created} /> },
          { title: "Expires", cell: (key) => (key.expires ? <Time time={key.expires} /> : "never") },
        ]}
        rowActions={({ name }) =>
          isOwner && (
            <RemoveButton verb="Revoke" name={name} url={path`/v1/keys/${name}`}>
              Everything that uses this key loses access at once.
            </RemoveButton>
          )
        }
        add={
          isOwner && (
            <AddButton title="Create key" run={create}>
              <Input label="Name" name="name" required />
              <RoleSelect roles={[...ROLES, "blocker"]} />
              <Input label="Limit to stacks" name="stacks" hint="Optional. Separate names with commas." />
              <Select label="Lifetime" name="ttl_s" options={LIFETIMES} defaultValue={90 * DAY_S} />
            </AddButton>
          )
        }
      />
      {created && (
        <CredentialDialog
          title={`API key ${created.name}`}
          noun="key"
          text={created.key}
          onClose={() => setCreated(undefined)}
        />
      )}
    </>
  );
}
