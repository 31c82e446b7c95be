// Opens a stack's stored files in the editor, and shows how the running stack differs from them.

import { useMemo } from "react";
import { Link, useSearchParams } from "react-router";
import { api } from "../../api/client";
import { useApi } from "../../api/query";
import { useCan } from "../../api/session";
import type { ComposeText, StoredSource } from "../../api/types";
import { DialogButton } from "../../components/Action";
import { Loaded, Notice } from "../../components/States";
import { path } from "../../util/url";
import { Diff } from "../../widgets/Diff";
import { Compose } from "./Compose";
import { draftOf } from "./draft";

/** A generated file with such a secret or config is not stored, because applying it later would restore an old value. */
const PINNED_VERSION = /@[0-9a-f]{16}"/;

export function StackCompose({ stack }: { stack: string }) {
  const route = useCan()("deploy", stack) ? "source" : "compose";
  const read = useApi<StoredSource | ComposeText>(path`/v1/stacks/${stack}/${route}`, { once: true });
  return (
    <Loaded read={read}>
      {(data) =>
        "running" in data ? (
          <Source key={`${stack} ${!data.source}`} stack={stack} stored={data} reload={read.refetch} />
        ) : (
          <Compose key={stack} original={draftOf(stack, data.index, { text: data.text })} />
        )
      }
    </Loaded>
  );
}

function Source({ stack, stored, reload }: { stack: string; stored: StoredSource; reload: () => Promise<unknown> }) {
  const { running, deployed, index, is_withheld: isWithheld } = stored;
  const source = isWithheld ? null : stored.source;
  const showsRunning = useSearchParams()[0].has("running");
  const original = useMemo(() => {
    // Services that were added since are not removed by default.
    if (source && !showsRunning) return { ...draftOf(stack, index, source), prune: !deployed };
    const isSource = !source && !isWithheld && !PINNED_VERSION.test(running);
    return { ...draftOf(stack, index, { text: running }), isSource };
  }, [stack, source, isWithheld, running, deployed, index, showsRunning]);
  const other = source && (
    <>
      <Link className="button" to={{ search: showsRunning ? "" : "running" }}>
        {showsRunning ? "Open the stored file" : "Open the running stack"}
      </Link>
      <DialogButton
        label="Delete stored files"
        title={`Delete the stored files of ${stack}`}
        submit="Delete"
        danger
        run={() => api.delete(path`/v1/stacks/${stack}/source`).then(() => reload())}
      >
        <p>Comments, variables and edits that exist only in these files are lost. The running stack does not change.</p>
      </DialogButton>
    </>
  );
  return (
    <>
      {isWithheld && (
        <Notice>
          Another author stored this stack's files, so this one was generated from the running stack. Applying it does
          not replace the stored files.
        </Notice>
      )}
      {!stored.source && (
        <Notice>
          No file is stored with this stack, so this one was generated from the running stack.
          {!original.isSource && " It names exact versions of secrets or configs, so applying it does not store it."}
        </Notice>
      )}
      {source && showsRunning && (
        <Notice>This file was generated from the running stack. Applying it does not replace the stored file.</Notice>
      )}
      {deployed && !showsRunning && (
        <Notice tone="warn">
          <details className="drift">
            <summary>
              The running stack has changed since this file was deployed. Applying the file can undo that.
            </summary>
            <Diff before={deployed} after={running} />
          </details>
        </Notice>
      )}
      <Compose key={String(showsRunning)} original={original} actions={other} />
    </>
  );
}
