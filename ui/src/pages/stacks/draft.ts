// The content of the Compose editor.

import { useEffect, useMemo, useState } from "react";
import { environment } from "../../api/environment";
import { useSession } from "../../api/session";
import type { ComposeProject, StackSource } from "../../api/types";
import { readDraft, removeDraft, writeDraft } from "../../util/drafts";
import { fromLiteralLines, printDotenv } from "./dotenv";

export interface Draft {
  stack: string;
  /** The stack's index when the edit began. It is 0 for a new stack. */
  index: number;
  text: string;
  project?: ComposeProject;
  /** The text of a `.env` file. */
  variables: string;
  /** The stored variables whose names cannot be written in that text. */
  unlisted?: Record<string, string>;
  prune: boolean;
  upgrade: boolean;
  /** Whether applying it replaces the stack's stored source. */
  isSource: boolean;
}

export function draftOf(stack: string, index: number, { text, project, variables = {} }: StackSource): Draft {
  const printed = printDotenv(variables);
  const options = { prune: index !== 0, upgrade: false, isSource: true };
  return { stack, index, text, project, variables: printed.text, unlisted: printed.unlisted, ...options };
}

/** The files that can be edited. The first Compose file has an empty path. */
export function filesOf({ text, project }: Draft): { path: string; name: string; text: string }[] {
  const prefix = `${project?.directory}/`;
  const short = (path: string) => (path.startsWith(prefix) ? path.slice(prefix.length) : path);
  const others = project?.files.filter((file) => file.role !== "withheld") ?? [];
  const name = project?.file_name && project.file_name !== "-" ? short(project.file_name) : "compose.yaml";
  return [{ path: "", name, text }, ...others.map((file) => ({ ...file, name: short(file.path) }))];
}

export function withText(draft: Draft, path: string, text: string): Draft {
  if (!path || !draft.project) return { ...draft, text };
  const files = draft.project.files.map((file) => (file.path === path ? { ...file, text } : file));
  return { ...draft, project: { ...draft.project, files } };
}

const content = ({ text, project, variables }: Draft) => JSON.stringify([text, project, variables]);

/** Only a draft from release 0.2.0 has `multiline`. */
function restoreDraft(key: string): Draft | undefined {
  const stored = readDraft<Draft & { multiline?: Record<string, string> }>(key);
  if (!stored) return undefined;
  const { multiline, ...draft } = stored;
  return multiline ? { ...draft, ...fromLiteralLines(draft.variables, multiline) } : draft;
}

/** Starts from this user's unfinished edit of the same file, if the tab has one. */
export function useDraft(original: Draft) {
  const key = JSON.stringify([useSession().name, environment, original.stack, original.isSource]);
  const [restored, setRestored] = useState(() => restoreDraft(key));
  const [draft, setDraft] = useState(restored ?? original);
  const isChanged = useMemo(() => content(draft) !== content(original), [draft, original]);
  useEffect(() => (isChanged ? writeDraft(key, draft) : removeDraft(key)), [key, draft, isChanged]);
  const reset = () => {
    setRestored(undefined);
    setDraft(original);
  };
  return { draft, setDraft, isChanged, isRestored: restored !== undefined, reset, remove: () => removeDraft(key) };
}
