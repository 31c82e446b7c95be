// The form for a service's image, replicas and variables. It applies a change after the user has seen its plan.

import { Plus, Trash2 } from "lucide-react";
import { useRef, useState, type FormEvent } from "react";
import { useNavigate } from "react-router";
import { api } from "../../api/client";
import { useApi } from "../../api/query";
import type { Service, ServiceSpec, StackApplied } from "../../api/types";
import { FormDialog, useTask } from "../../components/Action";
import { Button } from "../../components/Button";
import { Input } from "../../components/Field";
import { Card } from "../../components/Page";
import { ErrorNotice, Loaded } from "../../components/States";
import { servicePage } from "../../util/url";
import { OutdatedPlan, Plan } from "../../widgets/Plan";
import { serviceApi } from "./parts";
import { draftOf, patchOf, planOf, type Draft, type Variable } from "./patch";
import { isScalable, scaleField } from "./scale";

const VALUE_ROWS_MAX = 6;

function Variables({ rows, onChange }: { rows: Variable[]; onChange: (rows: Variable[]) => void }) {
  const nextId = useRef(rows.length);
  const edit = (id: number, part: Partial<Variable>) =>
    onChange(rows.map((row) => (row.id === id ? { ...row, ...part } : row)));
  const plain = { autoComplete: "off", autoCapitalize: "off", spellCheck: false };
  return (
    <fieldset className="variables">
      <legend>Variables</legend>
      {rows.map(({ id, name, value }, index) => (
        <div key={id}>
          <input
            {...plain}
            className="mono"
            aria-label={`Name of variable ${index + 1}`}
            placeholder="NAME"
            autoFocus={name === ""}
            value={name}
            onChange={(event) => edit(id, { name: event.target.value.trim() })}
          />
          <textarea
            {...plain}
            aria-label={`Value of ${name || "the new variable"}`}
            rows={Math.min(VALUE_ROWS_MAX, value.split("\n").length)}
            value={value}
            onChange={(event) => edit(id, { value: event.target.value })}
          />
          <Button
            variant="ghost"
            icon={Trash2}
            aria-label={`Remove ${name || "the new variable"}`}
            onClick={() => onChange(rows.filter((row) => row.id !== id))}
          />
        </div>
      ))}
      <Button small icon={Plus} onClick={() => onChange([...rows, { id: nextId.current++, name: "", value: "" }])}>
        Add variable
      </Button>
    </fieldset>
  );
}

function Review({
  service,
  patch,
  plan,
  onClose,
}: {
  service: Service;
  patch: object;
  plan: StackApplied;
  onClose: () => void;
}) {
  const navigate = useNavigate();
  const apply = async (cause: string) => {
    await api.patch(serviceApi(service), { ...patch, cause, check_plan: plan.plan_digest });
    void navigate(servicePage(`${service.stack}/${service.name}`));
  };
  return (
    <FormDialog
      wide
      title={`Review the changes to ${service.name}`}
      submit="Apply"
      disabled={plan.changes.length === 0}
      done={`Updating ${service.name}`}
      run={(fields) => apply(fields("cause"))}
      onClose={onClose}
    >
      <Plan plan={plan} />
      <Input label="Reason" name="cause" hint="Optional. It is shown in the revision history." />
    </FormDialog>
  );
}

function Form({ service, spec }: { service: Service; spec: ServiceSpec }) {
  const [initial] = useState(() => draftOf(spec));
  const [draft, setDraft] = useState(initial);
  const [reviewed, setReviewed] = useState<{ draft: Draft; patch: object; plan: StackApplied }>();
  const task = useTask();
  const review = (event: FormEvent) => {
    event.preventDefault();
    setReviewed(undefined);
    void task.run(async () => {
      const patch = patchOf(initial, draft);
      const plan = await api.patch<StackApplied>(serviceApi(service), { ...patch, dry_run: true });
      setReviewed({ draft, patch, plan: planOf(plan, service.name, patch) });
    });
  };
  return (
    <Card>
      <form className="column" onSubmit={review}>
        <div className="questions image-replicas">
          <Input
            label="Image"
            required={initial.image !== ""}
            hint={initial.image === "" && "Without an image, the command runs on the host."}
            value={draft.image}
            onChange={(event) => setDraft({ ...draft, image: event.target.value.trim() })}
          />
          {isScalable(service) && (
            <Input
              label="Replicas"
              type="number"
              required
              min={0}
              max={scaleField(service, spec).max}
              readOnly={Boolean(spec.autoscale)}
              hint={spec.autoscale && "Autoscaling sets the count."}
              value={draft.replicas}
              onChange={(event) => setDraft({ ...draft, replicas: event.target.value })}
            />
          )}
        </div>
        <Variables rows={draft.variables} onChange={(variables) => setDraft({ ...draft, variables })} />
        <ErrorNotice error={task.error} />
        {reviewed && reviewed.draft !== draft && <OutdatedPlan />}
        <div className="row">
          <Button type="submit" variant="primary" busy={task.isBusy}>
            Review changes
          </Button>
          <small>This does not edit your Compose file. Deploying the file again restores its values.</small>
        </div>
      </form>
      {reviewed?.draft === draft && <Review service={service} {...reviewed} onClose={() => setReviewed(undefined)} />}
    </Card>
  );
}

export function EditService({ service }: { service: Service }) {
  const read = useApi<ServiceSpec>(`${serviceApi(service)}/spec`, { once: true });
  return <Loaded read={read}>{(spec) => <Form service={service} spec={spec} />}</Loaded>;
}
