import { Page } from "../../components/Page";
import { Compose } from "./Compose";
import { draftOf } from "./draft";

const EMPTY = draftOf("", 0, { text: "" });

export function DeployPage() {
  return (
    <Page
      title="New stack"
      parents={[["Stacks", "/stacks"]]}
      description="Paste a Compose file, review the plan and deploy it."
    >
      <Compose original={EMPTY} />
    </Page>
  );
}
