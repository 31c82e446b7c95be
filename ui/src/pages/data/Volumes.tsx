import { History } from "lucide-react";
import { api, withParams } from "../../api/client";
import { useCan } from "../../api/session";
import type { Volume } from "../../api/types";
import type { Fields } from "../../components/Action";
import { LinkButton } from "../../components/Button";
import { Input, TextArea } from "../../components/Field";
import { textColumn } from "../../components/Table";
import { bytes, parsePairs } from "../../util/format";
import { path } from "../../util/url";
import { HostLink } from "../../widgets/Containers";
import { AddButton, nameColumn, RemoveButton, ResourceList, usedByColumn } from "../../widgets/ResourceList";
import { CopyAge, RunningOperation } from "./VolumeCells";

export function Volumes() {
  const can = useCan();
  const canDeploy = can("deploy");
  const add = (fields: Fields) =>
    api.post("/v1/volumes", {
      name: fields("name"),
      driver: fields("driver") || null,
      driver_options: parsePairs(fields("options")),
    });
  return (
    <ResourceList<Volume>
      title="Volumes"
      url="/v1/volumes"
      rowKey={(volume) => volume.name}
      about="A volume keeps data when its containers are replaced."
      columns={[
        nameColumn("Name", (volume) => volume.name),
        textColumn("Stack", (volume) => volume.stack, { secondary: true }),
        textColumn("Driver", (volume) => volume.driver, { secondary: true }),
        textColumn("Host", (volume) => volume.host, { cell: (volume) => <HostLink name={volume.host} /> }),
        usedByColumn(true),
        textColumn("Size", (volume) => volume.size_bytes, {
          secondary: true,
          cell: ({ size_bytes: size }) => (size == null ? <span className="muted">–</span> : bytes(size)),
        }),
        textColumn("Last backup", (volume) => volume.backup?.last, {
          cell: ({ backup }) => <CopyAge status={backup} time={backup?.last} place={backup?.target} />,
        }),
        textColumn("Standby copy", (volume) => volume.standby?.time, {
          secondary: true,
          cell: ({ standby }) => <CopyAge status={standby} time={standby?.time} place={standby?.host} />,
        }),
        {
          title: "Operation",
          secondary: true,
          cell: ({ operation }) => (operation ? <RunningOperation id={operation} /> : <span className="muted">–</span>),
        },
      ]}
      rowActions={({ name, stack }) => (
        <>
          {can("deploy", stack ?? undefined) && (
            <LinkButton
              small
              variant="ghost"
              icon={History}
              label={`Snapshots of ${name}`}
              to={withParams("/data/backups", { q: name })}
            />
          )}
          {canDeploy && (
            <RemoveButton name={name} url={path`/v1/volumes/${name}`}>
              The volume and <strong>all of its data</strong> are deleted. This cannot be undone.
            </RemoveButton>
          )}
        </>
      )}
      add={
        canDeploy && (
          <AddButton title="Create volume" run={add}>
            <Input label="Name" name="name" required />
            <Input label="Driver" name="driver" placeholder="local" />
            <TextArea label="Driver options" name="options" rows={2} hint="Optional. One NAME=VALUE per line." />
          </AddButton>
        )
      }
    />
  );
}
