import { Play, RotateCw, Scaling, Square } from "lucide-react";
import { api } from "../../api/client";
import { useApi } from "../../api/query";
import type { Service, ServiceSpec } from "../../api/types";
import { ActionButton, DialogButton } from "../../components/Action";
import { Input } from "../../components/Field";
import { Loaded } from "../../components/States";
import { hasContainers, serviceApi } from "./parts";
import { isScalable, replicasOf, scaleField } from "./scale";

/** It is rendered when the dialog opens, and reads the count then, so that the preset is never a cached one. */
function ReplicasField({ service }: { service: Service }) {
  const read = useApi<ServiceSpec>(`${serviceApi(service)}/spec`, { once: true });
  return (
    <Loaded read={read}>
      {(spec) => (
        <Input label="Replicas" name="replicas" type="number" required autoFocus {...scaleField(service, spec)} />
      )}
    </Loaded>
  );
}

function Scale({ service }: { service: Service }) {
  const { stack, name } = service;
  return (
    <DialogButton
      variant="primary"
      icon={Scaling}
      label="Scale"
      title={`Scale ${name}`}
      submit="Scale"
      done={`Scaling ${name}`}
      run={(fields) => api.post("/v1/scale", { services: { [`${stack}/${name}`]: replicasOf(fields("replicas")) } })}
    >
      <ReplicasField service={service} />
    </DialogButton>
  );
}

export function ServiceActions({ service }: { service: Service }) {
  const { name, state, scaling } = service;
  const post = (action: string) => () => api.post(`${serviceApi(service)}/${action}`);
  if (state === "removing") return null;
  if (state === "inactive")
    return <ActionButton variant="primary" icon={Play} label="Start" done={`Starting ${name}`} run={post("start")} />;
  return (
    <>
      <DialogButton
        icon={Square}
        label="Stop"
        title={`Stop ${name}`}
        submit="Stop"
        danger
        done={`Stopping ${name}`}
        run={post("stop")}
      >
        <p>The service receives no traffic until you start it again. Its configuration and volumes are kept.</p>
      </DialogButton>
      {hasContainers(service) && !scaling?.schedule && (
        <DialogButton
          icon={RotateCw}
          label="Restart"
          title={`Restart ${name}`}
          submit="Restart"
          done={`Restarting ${name}`}
          run={post("restart")}
        >
          <p>Its containers are replaced in a rolling update, with the same configuration.</p>
        </DialogButton>
      )}
      {scaling?.schedule && (
        <ActionButton
          variant="primary"
          icon={Play}
          label="Run now"
          done={`Requested a run of ${name}`}
          run={post("run")}
        />
      )}
      {isScalable(service) && <Scale service={service} />}
    </>
  );
}
