import { useCan } from "../../api/session";
import { Page, Sections } from "../../components/Page";
import { Keys, Members, Users } from "./Access";
import { Audit } from "./Audit";
import { Certificates, Registries } from "./Credentials";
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
    { label: "Certificates", segment: "certificates", isAllowed: can("read"), content: <Certificates /> },
    { label: "Audit log", segment: "audit", isAllowed: can("own"), content: <Audit /> },
  ].filter((section) => section.isAllowed);
  return (
    <Page title="Administration" description="Environments, access and credentials.">
      <Sections base="/admin" sections={sections} />
    </Page>
  );
}
