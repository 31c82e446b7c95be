import { api } from "../../api/client";
import { currentData, useApi } from "../../api/query";
import { useCan } from "../../api/session";
import type { EncryptionPhase, EncryptionStatus } from "../../api/types";
import { ActionButton, DialogButton } from "../../components/Action";
import { Badge, type Tone } from "../../components/Badge";
import { Card, Facts } from "../../components/Page";
import { Loaded, Notices } from "../../components/States";

/** Sessions and probes change without a change of the fleet's state. */
const INTERVAL_MS = 2000;

const PHASES: Record<EncryptionPhase, [Tone, string]> = {
  off: ["neutral", "Traffic between hosts is in clear text."],
  preparing: ["info", "Hosts are exchanging keys. Traffic is still in clear text."],
  switching: ["info", "Hosts are starting to send encrypted traffic."],
  on: ["ok", "Traffic between hosts is encrypted with WireGuard."],
  rotating: ["info", "Hosts are changing to new keys. Traffic stays encrypted."],
  disabling: ["warn", "Hosts are returning to clear text."],
};

export function Encryption() {
  const read = useApi<EncryptionStatus>("/v1/encryption", { everyMs: INTERVAL_MS });
  const status = currentData(read);
  return (
    <Card title="Encryption between hosts" actions={useCan()("manage") && status && <Actions status={status} />}>
      <Loaded read={read}>{(status) => <Status status={status} />}</Loaded>
    </Card>
  );
}

function Status({ status }: { status: EncryptionStatus }) {
  const [tone, meaning] = PHASES[status.phase];
  const faults = [
    ...status.errors.map((error) => `Cannot encrypt on ${error}`),
    ...(status.failed_paths ?? []),
    ...status.unconnected.map(({ hosts, reason }) => `No path between ${hosts.join(" and ")}: ${reason}`),
  ];
  const state =
    faults.length > 0 ? (
      <Badge tone="bad">{status.phase}, with faults</Badge>
    ) : (
      <Badge tone={tone}>{status.phase}</Badge>
    );
  return (
    <>
      <Facts
        facts={{
          State: (
            <>
              {state} {meaning}
            </>
          ),
          "Key epoch": status.epoch || undefined,
        }}
      />
      <Notices tone="bad" texts={faults} />
      <Notices tone="warn" texts={(status.clear_text_paths ?? []).map((path) => `Not encrypted: ${path}`)} />
      <Notices tone="info" texts={status.waiting_for.map((reason) => `Waiting: ${reason}`)} />
    </>
  );
}

function Actions({ status }: { status: EncryptionStatus }) {
  const set = (encryption: string) => () => api.patch("/v1/environment", { encryption });
  return status.setting === "off" ? (
    <DialogButton
      key="on"
      variant="primary"
      label="Enable"
      title="Enable encryption"
      submit="Enable"
      run={set("wireguard")}
    >
      <p>
        Every host needs WireGuard in its kernel, or wireguard-go. Traffic switches once the hosts have exchanged keys.
      </p>
    </DialogButton>
  ) : (
    <>
      {status.phase === "on" && (
        <ActionButton label="Rotate keys" done="Started the rotation" run={() => api.post("/v1/encryption/rotate")} />
      )}
      <DialogButton label="Disable" title="Disable encryption" submit="Disable" danger run={set("off")}>
        <p>Traffic between hosts returns to clear text.</p>
      </DialogButton>
    </>
  );
}
