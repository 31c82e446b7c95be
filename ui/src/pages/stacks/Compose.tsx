// Edits a stack's Compose file, shows the plan and applies it.

import { CircleAlert, TriangleAlert } from "lucide-react";
import { lazy, Suspense, useEffect, useMemo, useRef, useState, type RefObject } from "react";
import { useBlocker, useNavigate } from "react-router-dom";
import { api } from "../../api/client";
import { useApi } from "../../api/query";
import { useCan } from "../../api/session";
import type { ComposePlan, ComposeText } from "../../api/types";
import { FormDialog, useTask } from "../../components/Action";
import { Badge } from "../../components/Badge";
import { Button } from "../../components/Button";
import { Dialog } from "../../components/Dialog";
import { Checkbox, Input, TextArea } from "../../components/Field";
import { Card } from "../../components/Page";
import { ErrorNotice, Loaded, Loading, Message, Notice } from "../../components/States";
import { plural } from "../../util/format";
import { path } from "../../util/url";
import { Diff } from "../../widgets/Diff";
import type { EditorHandle, Finding } from "../../widgets/Editor";
import { OutdatedPlan, Plan } from "../../widgets/Plan";
import { requestPlan, useValidation, type Draft } from "./usePlan";

const Editor = lazy(() => import("../../widgets/Editor"));

/** The file as it was loaded. The index of a stack that does not exist is 0. */
export function StackCompose({ stack }: { stack: string }) {
  const original = useApi<ComposeText>(path`/v1/stacks/${stack}/compose`, { once: true });
  return <Loaded read={original}>{(data) => <Compose stack={stack} original={data} />}</Loaded>;
}

export function Compose({ stack, original }: { stack: string; original: ComposeText }) {
  const isNew = original.index === 0;
  const canDeploy = useCan()("deploy", isNew ? "*" : stack);
  const navigate = useNavigate();
  const [text, setText] = useState(original.text);
  const [options, setOptions] = useState({ variables: "", prune: !isNew, upgrade: false });
  const draft: Draft = useMemo(() => ({ stack, text, ...options }), [stack, text, options]);
  const isComplete = canDeploy && stack !== "" && text.trim() !== "";
  const validation = useValidation(draft, isComplete);
  const [reviewed, setReviewed] = useState<{ draft: Draft; planned: ComposePlan } | null>(null);
  // The form stays editable while the server makes the plan.
  const planned = reviewed?.draft === draft ? reviewed.planned : null;
  const review = useTask();
  const editor = useRef<EditorHandle>(null);
  const isApplied = useRef(false);

  const errors = validation.findings.filter((finding) => finding.severity === "error").length;
  const isChecked = validation.draft === draft && !validation.error;
  const openReview = async () => {
    setReviewed(null);
    const result = await requestPlan(draft);
    if (!result.plan) throw new Error(result.errors[0]?.message ?? "The file is not valid.");
    setReviewed({ draft, planned: result });
  };
  const apply = async (cause: string) => {
    const { prune, upgrade } = options;
    await api.put(path`/v1/stacks/${stack}`, {
      spec: planned?.spec,
      prune,
      upgrade,
      cause,
      check_index: planned?.plan?.index,
      check_plan: planned?.plan?.plan_digest,
    });
    isApplied.current = true;
    navigate(path`/stacks/${stack}`);
  };
  const actions = canDeploy ? (
    <>
      {isComplete && isChecked && (
        <Badge tone={errors ? "bad" : "ok"}>{errors ? plural(errors, "error") : "Valid"}</Badge>
      )}
      {stack === "" && <small>Enter a name to check the file.</small>}
      <Button
        variant="primary"
        busy={review.isBusy}
        disabled={!isComplete || (isChecked && errors > 0)}
        onClick={() => void review.run(openReview)}
      >
        Review changes
      </Button>
    </>
  ) : (
    <Badge>Read-only</Badge>
  );
  return (
    <>
      <ErrorNotice error={validation.error ?? review.error} />
      {reviewed && !planned && <OutdatedPlan />}
      <Card title="compose.yaml" actions={actions} flush>
        <Suspense fallback={<Loading />}>
          <Editor
            ref={editor}
            initial={original.text}
            readOnly={!canDeploy}
            findings={validation.findings}
            onChange={setText}
          />
        </Suspense>
        <Findings findings={validation.findings} onSelect={(finding) => editor.current?.goTo(finding)} />
      </Card>
      {canDeploy && (
        <Card title="Options">
          <Checkbox
            label="Remove services that are not in the file"
            checked={options.prune}
            onChange={(event) => setOptions({ ...options, prune: event.target.checked })}
          />
          {!isNew && (
            <Checkbox
              label="Keep the old containers until I confirm the upgrade"
              checked={options.upgrade}
              onChange={(event) => setOptions({ ...options, upgrade: event.target.checked })}
            />
          )}
          <TextArea
            label="Variables"
            rows={2}
            hint="Values for ${NAME} in the file, one NAME=VALUE per line."
            value={options.variables}
            onChange={(event) => setOptions({ ...options, variables: event.target.value })}
          />
        </Card>
      )}
      {planned?.plan && (
        <FormDialog
          wide
          title={`Review the changes to ${stack}`}
          submit="Apply"
          done={`Deploying ${stack}`}
          run={(fields) => apply(fields("cause"))}
          onClose={() => setReviewed(null)}
        >
          {(planned.plan.index ?? 0) !== original.index && (
            <Notice tone="warn">
              {isNew
                ? "A stack with this name exists already, and this changes it."
                : "The stack has changed since you opened the file. Check that the plan does not undo those changes."}
            </Notice>
          )}
          <Plan plan={planned.plan} />
          {planned.before !== "" && planned.before !== planned.after && (
            <Card flush>
              <Diff before={planned.before} after={planned.after} />
            </Card>
          )}
          <Input label="Reason" name="cause" hint="Optional. It is shown in the revision history." />
        </FormDialog>
      )}
      {text !== original.text && <UnsavedGuard isApplied={isApplied} />}
    </>
  );
}

function Findings({ findings, onSelect }: { findings: Finding[]; onSelect: (finding: Finding) => void }) {
  if (findings.length === 0) return null;
  return (
    <ul className="list diagnostics" aria-label="Errors and warnings">
      {findings.map((finding, index) => (
        <li key={index} className={finding.severity === "error" ? "tone-bad" : "tone-warn"}>
          {finding.severity === "error" ? (
            <CircleAlert role="img" aria-label="Error" />
          ) : (
            <TriangleAlert role="img" aria-label="Warning" />
          )}
          {finding.line > 0 && (
            <button type="button" onClick={() => onSelect(finding)}>
              Line {finding.line}
            </button>
          )}
          <span>
            <Message text={finding.message} />
          </span>
        </li>
      ))}
    </ul>
  );
}

/** Asks before the user leaves a file with changes that are not applied. */
function UnsavedGuard({ isApplied }: { isApplied: RefObject<boolean> }) {
  const blocker = useBlocker(
    ({ currentLocation, nextLocation }) => !isApplied.current && currentLocation.pathname !== nextLocation.pathname,
  );
  useEffect(() => {
    const ask = (event: BeforeUnloadEvent) => event.preventDefault();
    addEventListener("beforeunload", ask);
    return () => removeEventListener("beforeunload", ask);
  }, []);
  if (blocker.state !== "blocked") return null;
  return (
    <Dialog title="Discard your changes?" onClose={() => blocker.reset()}>
      <p className="dialog-body">The changes to the Compose file have not been applied.</p>
      <footer>
        <Button onClick={() => blocker.reset()}>Keep editing</Button>
        <Button variant="danger" onClick={() => blocker.proceed()}>
          Discard
        </Button>
      </footer>
    </Dialog>
  );
}
