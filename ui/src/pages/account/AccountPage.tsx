// The user's own roles, password and sessions.

import { api } from "../../api/client";
import { useSession } from "../../api/session";
import type { Session } from "../../api/types";
import { DialogButton, type Fields } from "../../components/Action";
import { Badge } from "../../components/Badge";
import { Input } from "../../components/Field";
import { Card, Facts, Page } from "../../components/Page";
import { textColumn } from "../../components/Table";
import { path } from "../../util/url";
import { nameColumn, RemoveButton, ResourceList, timeColumn } from "../../widgets/ResourceList";

async function changePassword(fields: Fields) {
  if (fields("new") !== fields("repeated")) throw new Error("The new passwords differ.");
  await api.put("/v1/password", { current_password: fields("current"), new_password: fields("new") });
}

export function AccountPage() {
  const { name, kind, admin, groups, environments } = useSession();
  // The accounts of a login provider are named NAME@PROVIDER.
  const isLocal = kind === "user" && !name.includes("@");
  const button = isLocal && (
    <DialogButton
      label="Change password"
      title="Change password"
      submit="Save"
      done="Changed your password"
      run={changePassword}
    >
      <Input label="Current password" name="current" type="password" autoComplete="current-password" required />
      <Input label="New password" name="new" type="password" autoComplete="new-password" required />
      <Input label="Repeat the new password" name="repeated" type="password" autoComplete="new-password" required />
      <p>Your other sessions end.</p>
    </DialogButton>
  );
  const facts = {
    Name: name,
    Login: isLocal ? "Password" : kind === "user" ? "A login provider, which manages your password" : "API key",
    Roles: admin
      ? "administrator"
      : environments.map(({ role, environment }) => `${role} in ${environment}`).join(", "),
    Groups: groups.join(", "),
  };
  return (
    <Page title="Account" actions={button}>
      <Card>
        <Facts facts={facts} />
      </Card>
      <ResourceList<Session>
        title={admin ? "Sessions of all users" : "Sessions"}
        url="/v1/sessions"
        rowKey={(session) => session.id}
        about="Each login in a browser or with the remuda command is a session."
        columns={[
          nameColumn("User", (session) => session.user),
          textColumn("From", (session) => session.source),
          timeColumn("Started", (session) => session.created, false),
          timeColumn("Expires", (session) => session.expires),
        ]}
        rowActions={({ id, user, current }) =>
          current ? (
            <Badge tone="info">current</Badge>
          ) : (
            <RemoveButton verb="Revoke" name={`a session of ${user}`} url={path`/v1/sessions/${id}`}>
              The session ends at once, with its open logs and shells.
            </RemoveButton>
          )
        }
      />
    </Page>
  );
}
