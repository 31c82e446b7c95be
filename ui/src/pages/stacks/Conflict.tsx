// Shows that a stack has changed since its draft was opened, and what the draft would overwrite.

import { useApi } from "../../api/query";
import type { StoredSource } from "../../api/types";
import { Checkbox } from "../../components/Field";
import { Card } from "../../components/Page";
import { ConflictNotice, Loaded } from "../../components/States";
import { path } from "../../util/url";
import { Diff } from "../../widgets/Diff";
import { draftOf, filesOf, type Draft } from "./draft";

export function Conflict({ draft }: { draft: Draft }) {
  const read = useApi<StoredSource>(path`/v1/stacks/${draft.stack}/source`, { once: true });
  return (
    <>
      <ConflictNotice>
        The stack or its stored files have changed since you opened them. Applying your version can undo that. To merge
        the changes, cancel and edit your version.
      </ConflictNotice>
      {draft.isSource && (
        <Loaded read={read}>
          {({ source, index }) => source && <Overwritten stored={draftOf(draft.stack, index, source)} draft={draft} />}
        </Loaded>
      )}
      <Checkbox label="Overwrite the other change" required />
    </>
  );
}

function Overwritten({ stored, draft }: { stored: Draft; draft: Draft }) {
  const own = filesOf(draft);
  return filesOf(stored).map(({ path, name, text }) => {
    const after = own.find((file) => file.path === path)?.text ?? "";
    return (
      after !== text && (
        <Card key={path} title={`From the stored ${name} to yours`} flush>
          <Diff before={text} after={after} />
        </Card>
      )
    );
  });
}
