// The backups of volumes and of the server, and the progress of volume operations.

import { Download, X } from "lucide-react";
import { api, withParams } from "../../api/client";
import { useApi, type Read } from "../../api/query";
import { useCan } from "../../api/session";
import type { FleetStatus, Target, VolumeOperation } from "../../api/types";
import { DialogButton, type Fields } from "../../components/Action";
import { Badge, StateBadge } from "../../components/Badge";
import { Checkbox } from "../../components/Field";
import { Card } from "../../components/Page";
import { Loaded, Message, Notice, Notices } from "../../components/States";
import { textColumn } from "../../components/Table";
import { capitalize } from "../../util/format";
import { path } from "../../util/url";
import { ListCard, nameColumn, timeColumn } from "../../widgets/ResourceList";
import { BackupTargets } from "./BackupTargets";
import { Snapshots } from "./Snapshots";
import { Progress, PROGRESS_INTERVAL_MS } from "./VolumeCells";

/** The kinds of operations after which the list of snapshots is different. */
const CHANGES_LIST = ["backup", "verify", "forget"];

const subject = ({ volumes, target }: VolumeOperation) => volumes.join(", ") || `target ${target ?? ""}`;

export function Backups() {
  const can = useCan();
  const canDeploy = can("deploy", "*");
  const targets = useApi<Target[]>("/v1/volume-targets", { enabled: canDeploy }).data ?? [];
  const operations = useApi<VolumeOperation[]>("/v1/volume-operations?all_kinds=true", {
    everyMs: PROGRESS_INTERVAL_MS,
  });
  const backupEnds = operations.data?.flatMap(({ kind, finished }) => (CHANGES_LIST.includes(kind) && finished) || []);
  return (
    <>
      {can("read") && <ServerBackup />}
      {operations.data?.length !== 0 && <Operations read={operations} />}
      {targets.length > 0 && (
        <Snapshots targets={targets.map(({ name }) => name)} lastBackup={backupEnds?.sort().at(-1)} />
      )}
      {canDeploy && <BackupTargets />}
    </>
  );
}

function Operations({ read }: { read: Read<VolumeOperation[]> }) {
  const can = useCan();
  return (
    <ListCard<VolumeOperation[], VolumeOperation>
      title="Volume operations"
      param="operation"
      read={read}
      rows={(rows) => rows}
      rowKey={(row) => row.id}
      pageSize={5}
      about="Backups, restores and moves are listed here."
      columns={[
        nameColumn("Volumes", subject),
        textColumn("Operation", (row) => row.kind),
        textColumn("State", (row) => row.state, {
          cell: (row) => (
            <div role="status">
              {row.state === "running" ? (
                <>
                  <Badge tone="info">running</Badge>
                  <Progress operation={row} />
                </>
              ) : (
                <StateBadge state={row.state} />
              )}
              {row.message && (
                <small>
                  <Message text={row.message} />
                </small>
              )}
            </div>
          ),
        }),
        textColumn("By", (row) => row.by, { secondary: true }),
        timeColumn("Started", (row) => row.started),
      ]}
      rowActions={(row) =>
        row.state === "running" &&
        (row.volumes.length > 0 ? can("deploy", row.stack ?? undefined) : can("admin")) && (
          <DialogButton
            small
            variant="ghost"
            icon={X}
            title={`Stop the ${row.kind} of ${subject(row)}`}
            submit="Stop"
            danger
            run={() => api.delete(path`/v1/volume-operations/${row.id}`)}
          >
            <p>The operation is cancelled and rolled back.</p>
          </DialogButton>
        )
      }
    />
  );
}

/** The browser streams the archive to disk and reports a failure. It can be too large for memory. */
function download(fields: Fields) {
  const link = document.createElement("a");
  link.href = withParams("/v1/backup", { images: fields("images") !== "" });
  link.download = `remuda-${new Date().toISOString().slice(0, 10)}.backup`;
  link.click();
  return Promise.resolve();
}

function ServerBackup() {
  const button = useCan()("admin") && (
    <DialogButton icon={Download} label="Download" title="Download a server backup" submit="Download" run={download}>
      <Notice tone="warn">
        The file is not encrypted, and anyone who can read it controls the fleet. For an encrypted one, run `remuda
        backup --encrypt`.
      </Notice>
      <Checkbox label="Include pushed images" name="images" defaultChecked />
    </DialogButton>
  );
  const status = useApi<FleetStatus>("/v1/status");
  return (
    <Card title="Server backup" actions={button}>
      <Loaded read={status}>
        {({ checks, problems }) => (
          <>
            <p>
              {capitalize(checks.find(({ area }) => area === "backup")?.summary ?? "its state is not available to you")}
              .
            </p>
            <Notices
              tone="warn"
              texts={problems
                .filter(({ area }) => area === "backup")
                .map(({ message, fix }) => `${capitalize(message)}: ${fix}.`)}
            />
          </>
        )}
      </Loaded>
    </Card>
  );
}
