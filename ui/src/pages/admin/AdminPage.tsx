import { useCan } from "../../api/session";
import { Page, Sections } from "../../components/Page";
import { Keys, Members, Users } from "./Access";
import { Audit } from "./Audit";
import { Backups } from "./Backups";
import { Blobs } from "./Blobs";
import { Certificates, Registries, Volumes } from "./Data";
import { Environments } from "./Environments";
import { Hooks } from "./Hooks";

export function AdminPage() {
  const can = useCan();
  const sections = [
    { label: "Environments", segment: "environments", isAllowed: true, content: <Environments /> },
    { label: "Members", segment: "members", isAllowed: can("read"), content: <Members /> },
    { label: "Users", segment: "users", isAllowed: can("admin"), content: <Users /> },
    { label: "API keys", segment: "keys", isAllowed: can("manage"), content: <Keys /> },
    { label: "Hooks", segment: "hooks", isAllowed: true, content: <Hooks /> },
    { label: "Registries", segment: "registries", isAllowed: can("read"), content: <Registries /> },
    { label: "Secrets", segment: "secrets", isAllowed: can("read"), content: <Blobs kind="secret" /> },
    { label: "Configs", segment: "configs", isAllowed: can("read"), content: <Blobs kind="config" /> },
    { label: "Certificates", segment: "certificates", isAllowed: can("read"), content: <Certificates /> },
    { label: "Volumes", segment: "volumes", isAllowed: true, content: <Volumes /> },
    { label: "Backups", segment: "backups", isAllowed: true, content: <Backups /> },
    { label: "Audit log", segment: "audit", isAllowed: can("own"), content: <Audit /> },
  ].filter((section) => section.isAllowed);
  return (
    <Page title="Administration" description="Access, credentials and data.">
      <Sections base="/admin" sections={sections} />
    </Page>
  );
}
