// The variables of a draft, typed, pasted or uploaded as a `.env` file.

import { useTask } from "../../components/Action";
import { Input, TextArea } from "../../components/Field";
import { Notices } from "../../components/States";
import type { Finding } from "../../widgets/Editor";

/** A larger file is almost certainly the wrong one, and would freeze the text field. */
const FILE_MAX_BYTES = 1 << 20;

async function readText(file: File): Promise<string> {
  if (file.size > FILE_MAX_BYTES) throw new Error(`${file.name} is larger than 1 MiB.`);
  const bytes = await file.arrayBuffer();
  try {
    return new TextDecoder("utf-8", { fatal: true }).decode(bytes);
  } catch {
    throw new Error(`${file.name} is not UTF-8 text.`);
  }
}

interface Props {
  text: string;
  findings: Finding[];
  onChange: (edit: (text: string) => string) => void;
}

export function Variables({ text, findings, onChange }: Props) {
  const upload = useTask();
  const texts = (severity: Finding["severity"]) =>
    findings.filter((finding) => finding.severity === severity).map(({ line, message }) => `Line ${line}: ${message}.`);
  const append = async (file: File) => {
    const added = await readText(file);
    onChange((old) => (old === "" || old.endsWith("\n") ? old + added : `${old}\n${added}`));
  };
  return (
    <>
      <TextArea
        label="Variables"
        rows={8}
        hint="Values for ${NAME} in the file, written as in a .env file. Those of secrets are not stored with the file."
        error={texts("error").join(" ") || undefined}
        value={text}
        onChange={({ target: { value } }) => onChange(() => value)}
      />
      <Notices tone="warn" texts={texts("warning")} />
      <Input
        label="Add a .env file"
        type="file"
        error={upload.error?.message}
        onChange={({ target }) => {
          const file = target.files?.[0];
          if (file) void upload.run(() => append(file));
          // The same file can then be chosen again.
          target.value = "";
        }}
      />
    </>
  );
}
