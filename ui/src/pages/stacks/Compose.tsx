// Edits a stack's Compose files, shows the plan and applies it.

import { useEffect, useMemo, useRef, useState, type ReactNode, type RefObject } from "react";
import { useBlocker, useNavigate } from "react-router";
import { api, withParams } from "../../api/client";
import { useCan } from "../../api/session";
import type { ComposePlan } from "../../api/types";
import { FormDialog, useTask } from "../../components/Action";
import { Badge } from "../../components/Badge";
import { Button } from "../../components/Button";
import { Dialog } from "../../components/Dialog";
import { Checkbox, Input } from "../../components/Field";
import { Card } from "../../components/Page";
import { ErrorNotice, Notice } from "../../components/States";
import { plural } from "../../util/format";
import { path } from "../../util/url";
import { Diff } from "../../widgets/Diff";
import { OutdatedPlan, Plan } from "../../widgets/Plan";
import { Conflict } from "./Conflict";
import { DOTENV_FILE } from "./dotenv";
import { useDraft, withText, type Draft } from "./draft";
import "./editor.css";
import { ProjectEditor } from "./ProjectEditor";
import { requestPlan, useValidation } from "./usePlan";
import { Variables } from "./Variables";

export function Compose({ original, actions }: { original: Draft; actions?: ReactNode }) {
  const { draft, setDraft, isChanged, isRestored, reset, remove } = useDraft(original);
  const { stack } = draft;
  const change = (fields: Partial<Draft>) => setDraft({ ...draft, ...fields });
  const isNew = original.index === 0;
  const canDeploy = useCan()("deploy", isNew ? "*" : stack);
  const navigate = useNavigate();
  const isComplete = canDeploy && stack !== "" && draft.text.trim() !== "";
  const validation = useValidation(draft, isComplete);
  const [reviewed, setReviewed] = useState<{ draft: Draft; planned: ComposePlan } | null>(null);
  // The form stays editable while the server makes the plan.
  const planned = reviewed?.draft === draft ? reviewed.planned : null;
  const review = useTask();
  const isApplied = useRef(false);

  const errors = validation.findings.filter((finding) => finding.severity === "error").length;
  const inFiles = useMemo(() => validation.findings.filter(({ file }) => file !== DOTENV_FILE), [validation]);
  const isChecked = validation.draft === draft && !validation.error;
  const openReview = async () => {
    setReviewed(null);
    const result = await requestPlan(draft);
    if (!result.plan) throw new Error(result.errors[0]?.message ?? "The file is not valid.");
    setReviewed({ draft, planned: result });
  };
  const apply = async (cause: string) => {
    const { prune, upgrade } = draft;
    await api.put(withParams(path`/v1/stacks/${stack}`, { edit: isNew ? undefined : true }), {
      spec: planned?.spec,
      source: draft.isSource ? planned?.source : undefined,
      prune,
      upgrade,
      cause,
      check_index: planned?.plan?.index,
      check_plan: planned?.plan?.plan_digest,
    });
    isApplied.current = true;
    remove();
    void navigate(path`/stacks/${stack}`);
  };
  const buttons = canDeploy ? (
    <>
      {isComplete && isChecked && (
        <Badge tone={errors ? "bad" : "ok"}>{errors ? plural(errors, "error") : "Valid"}</Badge>
      )}
      {stack === "" && <small>Enter a name to check the file.</small>}
      {actions}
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
      {isRestored && (
        <Notice actions={<Button onClick={reset}>Discard the draft</Button>}>
          Your draft was restored. It has not been applied.
        </Notice>
      )}
      {isNew && (
        <div className="questions">
          <Input
            label="Stack name"
            value={stack}
            autoFocus
            onChange={(event) => change({ stack: event.target.value.trim() })}
          />
        </div>
      )}
      <ErrorNotice error={validation.error ?? review.error} />
      {reviewed && !planned && <OutdatedPlan />}
      <div className="compose">
        <ProjectEditor
          key={String(isRestored)}
          draft={draft}
          findings={inFiles}
          readOnly={!canDeploy}
          actions={buttons}
          onChange={(file, text) => setDraft((latest) => withText(latest, file, text))}
        />
        {canDeploy && (
          <DeployOptions draft={draft} change={change}>
            <Variables
              text={draft.variables}
              findings={validation.findings.filter(({ file }) => file === DOTENV_FILE)}
              onChange={(edit) => setDraft((latest) => ({ ...latest, variables: edit(latest.variables) }))}
            />
          </DeployOptions>
        )}
      </div>
      {planned?.plan && (
        <FormDialog
          wide
          title={`Review the changes to ${stack}`}
          submit="Apply"
          done={`Deploying ${stack}`}
          run={(fields) => apply(fields("cause"))}
          onClose={() => setReviewed(null)}
        >
          {(planned.plan.index ?? 0) !== draft.index &&
            (isNew ? (
              <Notice tone="warn">A stack with this name exists already, and this changes it.</Notice>
            ) : (
              <Conflict draft={draft} />
            ))}
          <Plan plan={planned.plan} />
          {planned.before !== "" && planned.before !== planned.after && (
            <Card flush>
              <Diff before={planned.before} after={planned.after} />
            </Card>
          )}
          <Input label="Reason" name="cause" hint="Optional. It is shown in the revision history." />
        </FormDialog>
      )}
      {isChanged && <UnsavedGuard isApplied={isApplied} onDiscard={remove} />}
    </>
  );
}

interface OptionsProps {
  draft: Draft;
  change: (fields: Partial<Draft>) => void;
  children: ReactNode;
}

function DeployOptions({ draft, change, children }: OptionsProps) {
  const unlisted = Object.keys(draft.unlisted ?? {}).join(", ");
  return (
    <Card title="Options">
      {children}
      {unlisted && <small>These variables cannot be edited here, and keep their values: {unlisted}</small>}
      <Checkbox
        label="Remove services that are not in the file"
        checked={draft.prune}
        onChange={(event) => change({ prune: event.target.checked })}
      />
      {draft.index !== 0 && (
        <Checkbox
          label="Keep the old containers until I confirm the upgrade"
          checked={draft.upgrade}
          onChange={(event) => change({ upgrade: event.target.checked })}
        />
      )}
    </Card>
  );
}

/** Asks before the user leaves a file with changes that are not applied. */
function UnsavedGuard({ isApplied, onDiscard }: { isApplied: RefObject<boolean>; onDiscard: () => void }) {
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
        <Button
          variant="danger"
          onClick={() => {
            onDiscard();
            blocker.proceed();
          }}
        >
          Discard
        </Button>
      </footer>
    </Dialog>
  );
}
