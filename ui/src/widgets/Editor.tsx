import { defaultKeymap, history, historyKeymap } from "@codemirror/commands";
import { yaml } from "@codemirror/lang-yaml";
import { HighlightStyle, indentOnInput, syntaxHighlighting } from "@codemirror/language";
import { lintGutter, setDiagnostics, type Diagnostic } from "@codemirror/lint";
import { EditorState, type Text } from "@codemirror/state";
import { EditorView, highlightActiveLine, keymap, lineNumbers, placeholder } from "@codemirror/view";
import { tags } from "@lezer/highlight";
import { useEffect, useRef, useState } from "react";

/** Lines and columns start at 1. */
export interface Finding {
  severity: "error" | "warning";
  file?: string | null;
  line: number;
  column: number;
  length: number;
  message: string;
}

interface Props {
  /** Only its first value is used. */
  initial: string;
  readOnly: boolean;
  findings: Finding[];
  /** The cursor moves here whenever this is another object. */
  target?: Finding;
  onChange: (text: string) => void;
}

const EXAMPLE = "services:\n  web:\n    image: nginx\n    ports:\n      - 8080:80";

const look = [
  EditorView.theme({
    "&": { position: "absolute !important", inset: "0", fontSize: "13px" },
    "&.cm-focused": { outline: "none" },
    ".cm-scroller": { fontFamily: "var(--mono)", lineHeight: "1.6" },
    ".cm-content": { caretColor: "var(--text)" },
    ".cm-gutters": { background: "var(--surface)", color: "var(--muted)", border: "none" },
    ".cm-activeLine": { background: "transparent" },
    "&.cm-focused .cm-activeLine": { background: "color-mix(in srgb, var(--accent) 7%, transparent)" },
    ".cm-placeholder": { color: "var(--muted)" },
    ".cm-tooltip": { background: "var(--surface-2)", border: "1px solid var(--border-strong)", maxWidth: "480px" },
    ".cm-lintRange-error": { backgroundColor: "var(--bad-soft)" },
  }),
  syntaxHighlighting(
    HighlightStyle.define([
      { tag: tags.propertyName, color: "var(--accent)" },
      { tag: tags.string, color: "var(--ok)" },
      { tag: [tags.comment, tags.separator], color: "var(--muted)" },
      { tag: [tags.labelName, tags.typeName], color: "var(--warn)" },
    ]),
  ),
];

function locate(text: Text, { severity, line, column, length, message }: Finding): Diagnostic {
  const row = text.line(Math.min(Math.max(1, line), text.lines));
  const from = Math.min(row.to, row.from + Math.max(0, column - 1));
  return { severity, message, from, to: length > 0 ? Math.min(row.to, from + length) : row.to };
}

/** A YAML editor that marks findings in place. */
export default function Editor({ initial, readOnly, findings, target, onChange }: Props) {
  const [doc] = useState(initial);
  const notify = useRef(onChange);
  useEffect(() => {
    notify.current = onChange;
  });
  const host = useRef<HTMLDivElement>(null);
  const view = useRef<EditorView>(null);
  useEffect(() => {
    // In a shadow root, CodeMirror uses constructed style sheets, which the content security policy allows.
    const root = host.current!.shadowRoot ?? host.current!.attachShadow({ mode: "open" });
    const extensions = [
      [
        lintGutter(),
        lineNumbers(),
        highlightActiveLine(),
        history(),
        indentOnInput(),
        yaml(),
        look,
        placeholder(EXAMPLE),
      ],
      // Tab is left to move the focus, and Ctrl+] indents.
      keymap.of([...defaultKeymap, ...historyKeymap]),
      EditorState.readOnly.of(readOnly),
      EditorView.contentAttributes.of({ "aria-label": "Compose file", tabindex: "0" }),
      EditorView.updateListener.of((update) => update.docChanged && notify.current(update.state.doc.toString())),
    ];
    const created = (view.current = new EditorView({
      doc: view.current?.state.doc ?? doc,
      extensions,
      parent: root,
      root,
    }));
    return () => created.destroy();
  }, [doc, readOnly]);
  useEffect(() => {
    const { state } = view.current!;
    view.current!.dispatch(
      setDiagnostics(
        state,
        findings.map((finding) => locate(state.doc, finding)),
      ),
    );
  }, [findings]);
  useEffect(() => {
    if (!target) return;
    const editor = view.current!;
    editor.dispatch({ selection: { anchor: locate(editor.state.doc, target).from }, scrollIntoView: true });
    editor.focus();
  }, [target]);
  return <div ref={host} className="editor" />;
}
