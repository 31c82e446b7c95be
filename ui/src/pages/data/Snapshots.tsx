// The snapshots of a backup target, with the forms that make and restore one.

import { useEffect, useRef, useState } from "react";
import { api } from "../../api/client";
import { useApi } from "../../api/query";
import type { Host, Snapshot, Volume } from "../../api/types";
import { DialogButton, FormDialog, type Fields } from "../../components/Action";
import { Badge } from "../../components/Badge";
import { Button } from "../../components/Button";
import { Input, Picker, Select } from "../../components/Field";
import { Notice } from "../../components/States";
import { textColumn } from "../../components/Table";
import { bytes } from "../../util/format";
import { path, useParam } from "../../util/url";
import { ListCard, nameColumn } from "../../widgets/ResourceList";

const shortId = ({ id }: Snapshot) => id.slice(0, 8);
const localTime = ({ time }: Snapshot) => new Date(time).toLocaleString();

const ORIGINS = {
  current: "this fleet",
  earlier: "this fleet, earlier data",
  unordered: "not ordered by this server",
  "other-fleet": "other fleet",
  unknown: "unknown",
};
const origin = (row: Snapshot) => ORIGINS[row.origin ?? "unknown"];

/** A host reads the repository for each listing, so the list reloads only when `lastBackup` changes. */
export function Snapshots({ targets, lastBackup }: { targets: string[]; lastBackup?: string }) {
  const [chosen, setTarget] = useParam("target");
  const target = targets.includes(chosen) ? chosen : (targets[0] ?? "");
  const read = useApi<Snapshot[]>(path`/v1/volume-targets/${target}/snapshots`, { once: true });
  const { refetch, isPending } = read;
  // The first load cannot be restarted, and may have begun before the backup ended.
  const listed = useRef(lastBackup);
  useEffect(() => {
    if (isPending || listed.current === lastBackup) return;
    listed.current = lastBackup;
    void refetch();
  }, [lastBackup, isPending, refetch]);
  const [restored, setRestored] = useState<Snapshot>();
  const volumes = useApi<Volume[]>("/v1/volumes").data ?? [];
  const backUp = (fields: Fields) => api.post(path`/v1/volumes/${fields("volume")}/backup`, { target });
  return (
    <>
      <ListCard<Snapshot[], Snapshot>
        title="Snapshots"
        read={read}
        rows={(rows) => [...rows].reverse()}
        rowKey={(row) => row.id}
        pageSize={10}
        about="Back up a volume now, or give it a schedule with x-remuda.backup."
        columns={[
          nameColumn("Volumes", (row) => row.volumes.join(", ")),
          textColumn("Time", (row) => row.time, { cell: localTime }),
          textColumn("ID", shortId, { secondary: true }),
          textColumn("Host", (row) => row.host, { secondary: true }),
          textColumn("Size", (row) => (row.size_bytes == null ? "–" : bytes(row.size_bytes)), { secondary: true }),
          textColumn("Origin", origin, {
            cell: (row) => (
              <>
                {origin(row)} {row.verified && <Badge tone="ok">verified</Badge>}
                <small>{row.is_scheduled ? "scheduled" : "manual"}</small>
              </>
            ),
          }),
        ]}
        rowActions={(row) => (
          <Button small aria-label={`Restore snapshot ${shortId(row)}`} onClick={() => setRestored(row)}>
            Restore
          </Button>
        )}
        add={
          <>
            <Picker label="Target" value={target} onChange={setTarget} options={targets} />
            <DialogButton
              variant="primary"
              label="Back up now"
              title={`Back up to ${target}`}
              submit="Back up"
              done="Started the backup"
              run={backUp}
            >
              <Select
                label="Volume"
                name="volume"
                required
                options={volumes.map(({ name }) => name)}
                hint="The snapshot also has the other volumes of its containers, which pause for the last pass."
              />
            </DialogButton>
          </>
        }
      />
      {restored && <Restore snapshot={restored} onClose={() => setRestored(undefined)} />}
    </>
  );
}

function Restore({ snapshot, onClose }: { snapshot: Snapshot; onClose: () => void }) {
  const { id, target, volumes } = snapshot;
  const hosts = useApi<Host[]>("/v1/hosts", { once: true }).data ?? [];
  const [only, setOnly] = useState(volumes.length === 1 ? volumes[0] : "");
  const [name, setName] = useState("");
  const restore = (fields: Fields) =>
    api.post(path`/v1/volumes/${only || (volumes[0] ?? "")}/restore`, {
      snapshot: id,
      target,
      only: Boolean(only),
      name: fields("name") || undefined,
      host: fields("host") || undefined,
    });
  return (
    <FormDialog
      title={`Restore snapshot ${shortId(snapshot)}`}
      submit="Restore"
      danger
      done="Started the restore"
      run={restore}
      onClose={onClose}
    >
      {volumes.length > 1 && (
        <Select
          label="Volumes"
          options={[["", "All volumes of the snapshot"], ...volumes]}
          onChange={(event) => setOnly(event.target.value)}
        />
      )}
      <Select
        label="Host"
        name="host"
        options={[["", "The volume's host"], ...hosts.map((host) => host.name)]}
        hint="Choose another if that host is lost."
      />
      {only && (
        <Input
          label="Restore into"
          name="name"
          placeholder={only}
          value={name}
          onChange={(event) => setName(event.target.value)}
          hint="Optional. A new name leaves the service and its data alone."
        />
      )}
      <Notice tone="warn">
        The data of <strong>{only ? name || only : volumes.join(", ")}</strong> is replaced with that of{" "}
        {localTime(snapshot)} (origin: {origin(snapshot)}). Containers that mount it restart. The current data is kept
        as an old copy.
      </Notice>
    </FormDialog>
  );
}
