// The files of a draft in an editor, with the list of their errors and warnings.

import { CircleAlert, TriangleAlert } from "lucide-react";
import { lazy, Suspense, useMemo, useState, type ReactNode } from "react";
import { Picker } from "../../components/Field";
import { Card } from "../../components/Page";
import { Loading, Message } from "../../components/States";
import type { Finding } from "../../widgets/Editor";
import { filesOf, type Draft } from "./draft";

const Editor = lazy(() => import("../../widgets/Editor"));

interface Props {
  draft: Draft;
  findings: Finding[];
  readOnly: boolean;
  actions: ReactNode;
  onChange: (path: string, text: string) => void;
}

export function ProjectEditor({ draft, findings, readOnly, actions, onChange }: Props) {
  const [{ path, target }, show] = useState<{ path: string; target?: Finding }>({ path: "" });
  const files = filesOf(draft);
  const find = (wanted?: string | null) => files.find((file) => file.path === wanted) ?? files[0]!;
  const file = find(path);
  const own = useMemo(() => findings.filter((finding) => (finding.file ?? "") === path), [findings, path]);
  const picker = files.length > 1 && (
    <Picker
      label="File"
      value={path}
      onChange={(path) => show({ path })}
      options={files.map(({ path, name }) => [path, name])}
    />
  );
  return (
    <Card
      title={file.name}
      actions={
        <>
          {picker}
          {actions}
        </>
      }
      flush
    >
      <Suspense fallback={<Loading />}>
        <Editor
          key={path}
          initial={file.text}
          readOnly={readOnly}
          findings={own}
          target={target}
          onChange={(text) => onChange(file.path, text)}
        />
      </Suspense>
      {findings.length > 0 && (
        <ul className="list diagnostics" aria-label="Errors and warnings">
          {findings.map((finding, index) => (
            <li key={index} className={finding.severity === "error" ? "tone-bad" : "tone-warn"}>
              {finding.severity === "error" ? (
                <CircleAlert role="img" aria-label="Error" />
              ) : (
                <TriangleAlert role="img" aria-label="Warning" />
              )}
              {finding.line > 0 && (
                <button type="button" onClick={() => show({ path: find(finding.file).path, target: { ...finding } })}>
                  {files.length > 1 ? `${find(finding.file).name}:${finding.line}` : `Line ${finding.line}`}
                </button>
              )}
              <span>
                <Message text={finding.message} />
              </span>
            </li>
          ))}
        </ul>
      )}
    </Card>
  );
}
