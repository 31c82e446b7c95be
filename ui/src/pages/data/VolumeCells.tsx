// The backup, the standby copy and the running operation of a volume, as cells of a table.

import { currentData, useApi } from "../../api/query";
import type { VolumeOperation } from "../../api/types";
import { Badge } from "../../components/Badge";
import { Meter, Time } from "../../components/Values";
import { bytes } from "../../util/format";
import { path } from "../../util/url";

/** Progress changes without a change of the fleet's state. */
export const PROGRESS_INTERVAL_MS = 2000;

interface CopyProps {
  /** Absent if the volume has no such setting or copy. */
  status:
    { error?: string | null; is_late: boolean; fault?: string | null; verified?: string | null } | null | undefined;
  time: string | null | undefined;
  /** The backup target or the standby host. */
  place: string | null | undefined;
}

export function CopyAge({ status, time, place }: CopyProps) {
  if (!status) return <span className="muted">–</span>;
  return (
    <>
      {time ? <Time time={time} /> : "none yet"}{" "}
      {status.error ? <Badge tone="bad">failed</Badge> : status.is_late && <Badge tone="warn">late</Badge>}
      {status.fault ? <Badge tone="warn">in doubt</Badge> : status.verified && <Badge tone="ok">verified</Badge>}
      <small>{status.error ?? status.fault ?? place}</small>
    </>
  );
}

export function RunningOperation({ id }: { id: string }) {
  const read = useApi<VolumeOperation>(path`/v1/volume-operations/${id}`, { everyMs: PROGRESS_INTERVAL_MS });
  const operation = currentData(read);
  if (!operation) return <Badge tone="info">running</Badge>;
  const { kind, to } = operation;
  return (
    <>
      <Badge tone="info">{to ? `${kind} to ${to}` : kind}</Badge>
      <Progress operation={operation} />
    </>
  );
}

export function Progress({ operation }: { operation: VolumeOperation }) {
  const { step, done_bytes: done, total_bytes: total } = operation;
  return (
    <small>
      {step.replaceAll("-", " ")}
      {total > 0 && `, ${bytes(done)} of ${bytes(total)}`}
      {total > 0 && <Meter share={done / total} label="Progress of this step" tone="info" />}
    </small>
  );
}
