// Parts that the host list, a host's page and the overview share.

import { Plus, Server } from "lucide-react";
import { Fragment, useState, type ReactNode } from "react";
import { api } from "../../api/client";
import { useApi } from "../../api/query";
import { useCan } from "../../api/session";
import type { Host, TokenCreated, UsageRow } from "../../api/types";
import { useTask } from "../../components/Action";
import { Button } from "../../components/Button";
import { Dialog } from "../../components/Dialog";
import { Empty, ErrorNotice, Loading, Notice } from "../../components/States";
import { Copyable, Meter } from "../../components/Values";
import { percent } from "../../util/format";

export function faultsOf({ reason, problems, conditions = [] }: Host): string[] {
  return [...new Set([reason ?? "", ...conditions.map(({ message }) => message), ...problems])].filter(Boolean);
}

/** A host without a current sample shows dashes, not zeros. */
export function HostLoad({ row }: { row?: UsageRow }) {
  const shares = {
    CPU: row?.cpu_limit_cores ? row.usage.cpu_cores / row.cpu_limit_cores : undefined,
    Memory: row?.memory_limit_bytes ? row.usage.memory_bytes / row.memory_limit_bytes : undefined,
  };
  return (
    <span className="load">
      {Object.entries(shares).map(([label, share]) => (
        <Fragment key={label}>
          <span>{label}</span>
          <Meter share={share ?? 0} label={label} />
          <span>{share === undefined ? "–" : percent(Math.min(1, share) * 100)}</span>
        </Fragment>
      ))}
    </span>
  );
}

/** Reports the hosts that join while it is displayed. */
function Arrivals() {
  const hosts = useApi<Host[]>("/v1/hosts").data;
  const [known, setKnown] = useState<Set<string>>();
  if (hosts && !known) setKnown(new Set(hosts.map(({ name }) => name)));
  const joined = hosts?.filter(({ name }) => known && !known.has(name)).map(({ name }) => name) ?? [];
  return joined.length > 0 ? (
    <Notice tone="ok">{joined.join(", ")} has joined.</Notice>
  ) : (
    <Notice tone="neutral">Waiting for the host to join…</Notice>
  );
}

export function AddHost() {
  const [isOpen, setOpen] = useState(false);
  const [token, setToken] = useState<TokenCreated>();
  const task = useTask();
  const open = () => {
    setToken(undefined);
    setOpen(true);
    void task.run(async () => setToken(await api.post<TokenCreated>("/v1/tokens", {})));
  };
  if (!useCan()("host-access")) return null;
  return (
    <>
      <Button variant="primary" icon={Plus} onClick={open}>
        Add host
      </Button>
      {isOpen && (
        <Dialog wide title="Add a host" onClose={() => setOpen(false)}>
          <div className="dialog-body">
            <p>Install Remuda on the new host, and run this command there as root:</p>
            <ErrorNotice error={task.error} />
            {task.isBusy && <Loading />}
            {token && (
              <>
                {/* The API returns the command that runs the agent in the foreground. */}
                <Copyable text={token.join_command.replace("remuda agent --server", "remuda join")} />
                <small>
                  It installs the agent as a systemd service. The token adds one host, and expires at{" "}
                  {new Date(token.expires).toLocaleTimeString()}.
                </small>
                <Arrivals />
              </>
            )}
          </div>
        </Dialog>
      )}
    </>
  );
}

export function NoHosts({ action }: { action?: ReactNode }) {
  return (
    <Empty icon={Server} title="No hosts yet" action={action}>
      Containers need a host to run on. Adding one takes a single command.
    </Empty>
  );
}
