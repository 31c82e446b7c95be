import { useState } from "react";
import { Input } from "../../components/Field";
import { Page } from "../../components/Page";
import { Compose } from "./Compose";

export function DeployPage() {
  const [name, setName] = useState("");
  return (
    <Page
      title="New stack"
      parents={[["Stacks", "/stacks"]]}
      description="Paste a Compose file, review the plan and deploy it."
    >
      <div className="questions">
        <Input label="Stack name" value={name} autoFocus onChange={(event) => setName(event.target.value)} />
      </div>
      <Compose stack={name.trim()} original={{ text: "", index: 0 }} />
    </Page>
  );
}
