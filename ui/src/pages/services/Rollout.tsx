import { Check, Pause, Play, Undo2 } from "lucide-react";
import { api } from "../../api/client";
import { useCan } from "../../api/session";
import type { Change, Service } from "../../api/types";
import { ActionButton, DialogButton } from "../../components/Action";
import { toneOf } from "../../components/Badge";
import { Notice } from "../../components/States";
import { capitalize } from "../../util/format";
import { serviceApi } from "./parts";

const HEADLINES: Record<Change["state"], string> = {
  updating: "is updating",
  "rolling-back": "is rolling back",
  "rolled-back": "was rolled back",
  paused: "has a paused update",
  upgraded: "is upgraded and waits for confirmation",
};

/** Without `to`, it returns to the last working revision. */
export function RollBack({ service, to }: { service: Service; to?: number }) {
  return (
    <DialogButton
      small
      icon={Undo2}
      label="Roll back"
      title={`Roll back ${service.name}`}
      submit="Roll back"
      done={`Rolling back ${service.name}`}
      run={() => api.post(`${serviceApi(service)}/rollout`, { action: "undo", to: to ?? null })}
    >
      <p>
        The service returns to {to === undefined ? "its last working revision" : `revision ${to}`} in a rolling update.
        Data in volumes is not rolled back.
      </p>
    </DialogButton>
  );
}

/** The progress of a rolling update, with the actions that its state allows. */
export function RolloutNotice({ service }: { service: Service }) {
  const can = useCan();
  if (!service.change) return null;
  const { state, updated, desired, reason, waiting_for, is_restoring } = service.change;
  const headline = state === "paused" && is_restoring ? "has a paused rollback" : HEADLINES[state];
  const order = (action: string) => () => api.post(`${serviceApi(service)}/rollout`, { action });
  const actions = can("deploy", service.stack) && state !== "rolled-back" && (
    <>
      {(state === "updating" || state === "rolling-back") && (
        <ActionButton
          small
          icon={Pause}
          label="Pause"
          done={`Paused the update of ${service.name}`}
          run={order("pause")}
        />
      )}
      {state === "paused" && (
        <ActionButton
          small
          icon={Play}
          label="Resume"
          done={`Resumed the update of ${service.name}`}
          run={order("resume")}
        />
      )}
      {state !== "rolling-back" && !is_restoring && <RollBack service={service} />}
      {state === "upgraded" && (
        <ActionButton
          small
          variant="primary"
          icon={Check}
          label="Confirm"
          done={`Confirmed the upgrade of ${service.name}`}
          run={order("confirm")}
        />
      )}
    </>
  );
  return (
    <Notice tone={toneOf(state)} actions={actions}>
      <strong>
        {service.name} {headline}.
      </strong>{" "}
      {state === "upgraded"
        ? "The old containers are kept until you confirm or roll back."
        : state !== "rolled-back" && `${updated} of ${desired} replicas are done.`}
      {waiting_for && <p>{capitalize(waiting_for)}</p>}
      {reason && <pre>{reason}</pre>}
    </Notice>
  );
}
