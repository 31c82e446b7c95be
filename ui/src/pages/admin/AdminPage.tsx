import { Navigate, useParams } from "react-router-dom";
import { useCan } from "../../api/session";
import { Page, Tabs } from "../../components/Page";
import { Keys, Members, Users } from "./Access";
import { Audit } from "./Audit";
import { Certificates, Registries, Secrets, Volumes } from "./Data";
import { Environments } from "./Environments";

export function AdminPage() {
  const { tab } = useParams();
  const can = useCan();
  const sections = [
    { label: "Environments", segment: "environments", isAllowed: true, content: <Environments /> },
    { label: "Members", segment: "members", isAllowed: can("read"), content: <Members /> },
    { label: "Users", segment: "users", isAllowed: can("admin"), content: <Users /> },
    { label: "API keys", segment: "keys", isAllowed: can("manage"), content: <Keys /> },
    { label: "Registries", segment: "registries", isAllowed: can("read"), content: <Registries /> },
    { label: "Secrets", segment: "secrets", isAllowed: can("read"), content: <Secrets /> },
    { label: "Certificates", segment: "certificates", isAllowed: can("read"), content: <Certificates /> },
    { label: "Volumes", segment: "volumes", isAllowed: true, content: <Volumes /> },
    { label: "Audit log", segment: "audit", isAllowed: can("own"), content: <Audit /> },
  ].filter((section) => section.isAllowed);
  return (
    <Page title="Administration" description="Access, credentials and data.">
      <Tabs base="/admin" tabs={sections.map(({ label, segment }) => [label, segment])} />
      {sections.find(({ segment }) => segment === tab)?.content ?? <Navigate to="/admin/environments" replace />}
    </Page>
  );
}
