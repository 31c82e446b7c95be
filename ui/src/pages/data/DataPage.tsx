import { useCan } from "../../api/session";
import { Page, Sections } from "../../components/Page";
import { Backups } from "./Backups";
import { Blobs } from "./Blobs";
import { Volumes } from "./Volumes";

export function DataPage() {
  const can = useCan();
  const sections = [
    { label: "Volumes", segment: "volumes", isAllowed: true, content: <Volumes /> },
    { label: "Backups", segment: "backups", isAllowed: true, content: <Backups /> },
    { label: "Secrets", segment: "secrets", isAllowed: can("read"), content: <Blobs kind="secret" /> },
    { label: "Configs", segment: "configs", isAllowed: can("read"), content: <Blobs kind="config" /> },
  ].filter((section) => section.isAllowed);
  return (
    <Page title="Data" description="Volumes, their backups, secrets and configs.">
      <Sections base="/data" sections={sections} />
    </Page>
  );
}
