import { useState } from "react";
import { Link } from "react-router";
import { api } from "../../api/client";
import { useApi } from "../../api/query";
import { useCan } from "../../api/session";
import type { Hook, HookAction, HookCreated, Service } from "../../api/types";
import type { Fields } from "../../components/Action";
import { Input, Select, type Option } from "../../components/Field";
import { Loaded } from "../../components/States";
import { textColumn } from "../../components/Table";
import { path, servicePage } from "../../util/url";
import {
  AddButton,
  CredentialDialog,
  nameColumn,
  RemoveButton,
  ResourceList,
  timeColumn,
} from "../../widgets/ResourceList";

type ActionType = HookAction["type"];

const ACTIONS: Option[] = [
  ["redeploy", "Redeploy with the latest image"],
  ["scale", "Scale to a number"],
  ["scale-by", "Scale by a step"],
];
/** The numeric fields of each action, with their labels. */
const NUMBERS: Record<ActionType, Record<string, string>> = {
  redeploy: {},
  scale: { replicas: "Replicas" },
  "scale-by": { step: "Step (negative to scale down)", min: "Minimum", max: "Maximum" },
};

function describe({ action }: Hook): string {
  if (action.type === "redeploy") return "redeploy";
  return action.type === "scale"
    ? `scale to ${action.replicas}`
    : `scale by ${action.step}, from ${action.min} to ${action.max}`;
}

export function Hooks() {
  const canDeploy = useCan()("deploy", "*");
  const [created, setCreated] = useState<HookCreated>();
  const create = async (fields: Fields) => {
    const type = fields("type") as ActionType;
    const numbers = Object.fromEntries(Object.keys(NUMBERS[type]).map((name) => [name, Number(fields(name))]));
    setCreated(
      await api.post("/v1/hooks", { name: fields("name"), service: fields("service"), action: { type, ...numbers } }),
    );
  };
  return (
    <>
      <ResourceList<Hook>
        title="Hooks"
        url="/v1/hooks"
        rowKey={(hook) => hook.name}
        about="A hook is a secret URL. A POST to it redeploys or scales one service."
        columns={[
          nameColumn("Name", (hook) => hook.name),
          textColumn("Service", (hook) => hook.service, {
            cell: ({ service }) => <Link to={servicePage(service)}>{service}</Link>,
          }),
          textColumn("Action", describe),
          textColumn("Author", (hook) => hook.author, { secondary: true }),
          timeColumn("Created", (hook) => hook.created),
        ]}
        rowActions={({ name }) =>
          canDeploy && (
            <RemoveButton name={name} url={path`/v1/hooks/${name}`}>
              Its URL stops working at once.
            </RemoveButton>
          )
        }
        add={
          canDeploy && (
            <AddButton title="Create hook" run={create}>
              <HookFields />
            </AddButton>
          )
        }
      />
      {created && (
        <CredentialDialog
          title={`Hook ${created.name}`}
          noun="URL"
          text={location.origin + created.path}
          onClose={() => setCreated(undefined)}
        />
      )}
    </>
  );
}

function HookFields() {
  const [type, setType] = useState<ActionType>("redeploy");
  return (
    <>
      <Input label="Name" name="name" required />
      <Loaded read={useApi<Service[]>("/v1/services", { once: true })}>
        {(services) => (
          <Select
            label="Service"
            name="service"
            required
            options={services.map(({ stack, name }) => `${stack}/${name}`)}
          />
        )}
      </Loaded>
      <Select
        label="Action"
        name="type"
        options={ACTIONS}
        onChange={(event) => setType(event.target.value as ActionType)}
      />
      {Object.entries(NUMBERS[type]).map(([name, label]) => (
        <Input key={name} label={label} name={name} type="number" required />
      ))}
    </>
  );
}
