// Validates a Compose file on the server while it is edited.

import { useEffect, useState } from "react";
import { send } from "../../api/client";
import type { ComposePlan } from "../../api/types";
import { path } from "../../util/url";
import type { Finding } from "../../widgets/Editor";
import type { Draft } from "./draft";

const TYPING_PAUSE_MS = 600;

export async function requestPlan(draft: Draft, signal?: AbortSignal): Promise<ComposePlan> {
  const { stack, text, project, prune, upgrade } = draft;
  const body = { text, project, prune, upgrade, dotenv: draft.variables, variables: draft.unlisted };
  return send("POST", path`/v1/stacks/${stack}/plan`, { body, signal });
}

export function findingsOf({ errors, warnings }: ComposePlan): Finding[] {
  return [
    ...errors.map((error) => ({ ...error, severity: "error" as const })),
    ...warnings.map((warning) => ({ ...warning, severity: "warning" as const })),
  ];
}

interface Validation {
  findings: Finding[];
  error: Error | null;
  /** The draft that the findings belong to. */
  draft?: Draft;
}

const NOTHING: Validation = { findings: [], error: null };

/** `draft` must keep its identity until its content changes. */
export function useValidation(draft: Draft, isEnabled: boolean): Validation {
  const [validation, setValidation] = useState(NOTHING);
  useEffect(() => {
    if (!isEnabled) return;
    const stop = new AbortController();
    const validate = () =>
      requestPlan(draft, stop.signal).then(
        (planned) => setValidation({ findings: findingsOf(planned), error: null, draft }),
        (error: Error) => stop.signal.aborted || setValidation({ findings: [], error, draft }),
      );
    const timer = setTimeout(() => void validate(), TYPING_PAUSE_MS);
    return () => {
      clearTimeout(timer);
      stop.abort();
    };
  }, [draft, isEnabled]);
  return isEnabled ? validation : NOTHING;
}
