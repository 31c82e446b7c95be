// Secrets and configs. They differ only in that the content of a config can be read.

import { useQuery } from "@tanstack/react-query";
import { Eye, Pencil } from "lucide-react";
import { useState, type ReactNode } from "react";
import { api, ApiError, getTagged, isConflict, type Tagged } from "../../api/client";
import { useApi } from "../../api/query";
import { useCan } from "../../api/session";
import type { Secret, StackApplied } from "../../api/types";
import { FormDialog, type Fields } from "../../components/Action";
import { Button } from "../../components/Button";
import { Dialog } from "../../components/Dialog";
import { Input, TextArea } from "../../components/Field";
import { Card } from "../../components/Page";
import { Empty, Loaded, Notice } from "../../components/States";
import { textColumn } from "../../components/Table";
import { toast } from "../../components/Toasts";
import { base64, bytes, capitalize, plural } from "../../util/format";
import { path } from "../../util/url";
import { Diff } from "../../widgets/Diff";
import { AddButton, ListCard, RemoveButton, timeColumn, usedByColumn } from "../../widgets/ResourceList";

type Kind = "secret" | "config";
/** `users` are the services that mount any version. Only the newest version has it. */
type Row = Secret & { users?: Set<string> };

const ABOUT = {
  secret: "Secrets are stored encrypted, and containers read them as files in /run/secrets.",
  config: "A config is a file that containers mount. Every member can read it.",
};

/** The server lists the newest version of each name first. */
function rowsOf(versions: Secret[]): Row[] {
  let users = new Set<string>();
  return versions.map((blob, index) => {
    const isNewest = versions[index - 1]?.name !== blob.name;
    if (isNewest) users = new Set();
    blob.used_by.forEach((name) => users.add(name));
    return isNewest ? { ...blob, users } : blob;
  });
}

export function Blobs({ kind }: { kind: Kind }) {
  const canDeploy = useCan()("deploy");
  const [shown, setShown] = useState<Row>();
  const [edited, setEdited] = useState<Row>();
  const create = (fields: Fields) =>
    api.post(`/v1/${kind}s`, { name: fields("name"), content: base64(fields("content")) });
  return (
    <>
      <ListCard<Secret[], Row>
        title={`${capitalize(kind)}s`}
        read={useApi<Secret[]>(`/v1/${kind}s`)}
        rows={rowsOf}
        about={ABOUT[kind]}
        rowKey={({ name, version }) => `${name} ${version}`}
        columns={[
          textColumn("Name", (row) => row.name, {
            cell: ({ name, users }) => (
              <>
                <span className="name">{name}</span>
                {!users && <small>older version</small>}
              </>
            ),
          }),
          textColumn("Stack", (row) => row.stack, { secondary: true }),
          usedByColumn(),
          textColumn("Size", (row) => row.bytes, { secondary: true, cell: (row) => bytes(row.bytes) }),
          timeColumn("Created", (row) => row.created),
        ]}
        rowActions={(row) => (
          <>
            {kind === "config" && (
              <Button small variant="ghost" icon={Eye} aria-label={`Show ${row.name}`} onClick={() => setShown(row)} />
            )}
            {canDeploy && row.users && (
              <Button
                small
                variant="ghost"
                icon={Pencil}
                aria-label={`Change ${row.name}`}
                onClick={() => setEdited(row)}
              />
            )}
            {canDeploy && (
              <RemoveButton name={row.name} url={path`/v1/${kind}s/${row.name}@${row.version}`}>
                This version is removed, and its value cannot be recovered. A version that is in use cannot be removed.
              </RemoveButton>
            )}
          </>
        )}
        add={
          canDeploy && (
            <AddButton title={`Create ${kind}`} run={create}>
              <Input label="Name" name="name" required />
              <Value kind={kind} />
            </AddButton>
          )
        }
      />
      {shown && (
        <Dialog wide title={shown.name} onClose={() => setShown(undefined)}>
          <div className="dialog-body">
            <ShownConfig row={shown} />
          </div>
        </Dialog>
      )}
      {edited && <Change kind={kind} row={edited} onClose={() => setEdited(undefined)} />}
    </>
  );
}

function Value({ kind, text }: { kind: Kind; text?: string }) {
  const look = kind === "secret" ? { label: "Value", hint: "It is not shown again." } : { label: "Content", rows: 12 };
  return <TextArea name="content" required autoComplete="off" defaultValue={text} {...look} />;
}

function decodeText(encoded: string): string | undefined {
  const data = Uint8Array.from(atob(encoded), (character) => character.charCodeAt(0));
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(data);
  } catch {
    return undefined;
  }
}

function ConfigText({ config, children }: { config: Secret; children: (text: string) => ReactNode }) {
  const text = config.content == null ? undefined : decodeText(config.content);
  if (text === undefined) return <Notice>The content cannot be read as text. Use `remuda config`.</Notice>;
  return children(text);
}

function ShownConfig({ row }: { row: Row }) {
  return (
    <Loaded read={useApi<Secret>(path`/v1/configs/${row.name}@${row.version}`, { once: true })}>
      {(config) => <ConfigText config={config}>{(text) => <pre>{text}</pre>}</ConfigText>}
    </Loaded>
  );
}

/** Reads the newest version once, and saves only over that one. After a conflict, it saves over the version that won. */
function useEdit(url: string) {
  const read = useQuery<Tagged<Secret>, ApiError>({
    queryKey: ["edited", url],
    queryFn: ({ signal }) => getTagged(url, signal),
    gcTime: 0,
    staleTime: Infinity,
  });
  const [conflict, setConflict] = useState<Tagged<Secret> & { rejected: string }>();
  const save = async (text: string) => {
    try {
      return await api.put<StackApplied>(url, { content: base64(text) }, (conflict ?? read.data)?.etag);
    } catch (error) {
      if (!isConflict(error)) throw error;
      setConflict({ ...(await getTagged<Secret>(url)), rejected: text });
      throw new ApiError(
        412,
        "Someone else saved a new version first. Merge their change into yours, or overwrite it.",
      );
    }
  };
  return { read, conflict, save };
}

function Change({ kind, row, onClose }: { kind: Kind; row: Row; onClose: () => void }) {
  const users = [...(row.users ?? [])].join(", ");
  const { read, conflict, save } = useEdit(path`/v1/${kind}s/${row.name}`);
  const run = async (fields: Fields) => {
    // The field is missing until a config has loaded, and if it is not text.
    if (!fields("content")) throw new Error("There is no content to save.");
    const { services = [] } = await save(fields("content"));
    toast(`Saved ${row.name}.${services.length > 0 ? ` Updating ${plural(services.length, "service")}.` : ""}`);
  };
  const editor = (text: string) => (
    <>
      <Value kind={kind} text={text} />
      {text.includes("\r") && <Notice tone="warn">Saving converts the line endings to LF.</Notice>}
    </>
  );
  const submit = conflict ? { submit: "Overwrite", danger: true } : { submit: "Save" };
  return (
    <FormDialog wide={kind === "config"} title={`Change ${row.name}`} {...submit} run={run} onClose={onClose}>
      {kind === "secret" ? (
        <Value kind={kind} />
      ) : (
        <Loaded read={read}>{({ data }) => <ConfigText config={data}>{editor}</ConfigText>}</Loaded>
      )}
      <p>{users ? `A rolling update replaces the containers of ${users}.` : "No service uses it."}</p>
      {row.stack && (
        <Notice tone="warn">{`Stack ${row.stack} defines this ${kind}. The new value stays until a deployment brings a changed file.`}</Notice>
      )}
      {conflict && kind === "config" && (
        <Card title="From their version to yours" flush>
          <ConfigText config={conflict.data}>
            {(text) =>
              text === conflict.rejected ? (
                <Empty title="The content is the same" />
              ) : (
                <Diff before={text} after={conflict.rejected} />
              )
            }
          </ConfigText>
        </Card>
      )}
    </FormDialog>
  );
}
