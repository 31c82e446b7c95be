// The logs and shell tabs of a service.

import { SquareTerminal } from "lucide-react";
import { lazy, Suspense, useState } from "react";
import { useApi } from "../../api/query";
import type { Container, Service } from "../../api/types";
import { Button } from "../../components/Button";
import { Picker } from "../../components/Field";
import { Card } from "../../components/Page";
import { Empty, Loaded, Loading, Notice } from "../../components/States";
import { path, useParam } from "../../util/url";
import { Logs } from "../../widgets/Logs";
import { serviceApi } from "./parts";

const Terminal = lazy(() => import("../../widgets/Terminal"));

export function useContainers({ stack, name }: Service) {
  return useApi<Container[]>("/v1/containers", { params: { stack, service: name } });
}

export function ServiceLogs({ service }: { service: Service }) {
  const [container, setContainer] = useParam("container");
  const names = new Set([...(useContainers(service).data ?? []).map(({ name }) => name), container].filter(Boolean));
  const picker = (
    <Picker label="Container" value={container} onChange={setContainer} options={[["", "All containers"], ...names]} />
  );
  return (
    <Logs
      of={container ? path`/v1/containers/${container}` : serviceApi(service)}
      name={container || `${service.stack}-${service.name}`}
      picker={picker}
    />
  );
}

function Session({ container }: { container: string }) {
  const [end, setEnd] = useState("");
  const [attempt, setAttempt] = useState(0);
  const reopen = () => {
    setEnd("");
    setAttempt(attempt + 1);
  };
  return (
    <>
      {end && (
        <div className="card-body">
          <Notice
            tone="neutral"
            actions={
              <Button small onClick={reopen}>
                Open a new shell
              </Button>
            }
          >
            {end}
          </Notice>
        </div>
      )}
      <Suspense fallback={<Loading />}>
        <Terminal key={attempt} container={container} onEnd={setEnd} />
      </Suspense>
    </>
  );
}

export function ShellCard({ running }: { running: string[] }) {
  const [wanted, setContainer] = useParam("container");
  // The choice is fixed, so that an open shell never moves to another container when the list changes.
  const [initial, setInitial] = useState(running[0]);
  if (!initial && running[0]) setInitial(running[0]);
  const container = wanted || initial;
  if (!container)
    return (
      <Card>
        <Empty icon={SquareTerminal} title="No running container">
          A shell needs a container that is running.
        </Empty>
      </Card>
    );
  const actions = (
    <>
      <small className="secondary">Shift+Tab leaves the terminal</small>
      <Picker
        label="Container"
        value={container}
        onChange={setContainer}
        options={[...new Set([...running, container])]}
      />
    </>
  );
  return (
    <Card title="Shell" actions={actions} flush>
      <Session key={container} container={container} />
    </Card>
  );
}

export function ServiceShell({ service }: { service: Service }) {
  return (
    <Loaded read={useContainers(service)}>
      {(all) => <ShellCard running={all.filter(({ state }) => state === "running").map(({ name }) => name)} />}
    </Loaded>
  );
}
