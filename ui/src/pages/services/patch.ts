// The content of a service's form, and the request that it becomes.

import type { FieldChange, ServicePatch, ServiceSpec, StackApplied } from "../../api/types";
import { changedPairs } from "../../util/format";
import { replicasOf } from "./scale";
import { looksSecret } from "./spec";

export interface Variable {
  id: number;
  name: string;
  value: string;
}

export interface Draft {
  image: string;
  replicas: string;
  variables: Variable[];
}

export function draftOf({ image, mode, environment = {} }: Partial<ServiceSpec>): Draft {
  return {
    image: image ?? "",
    replicas: mode?.kind === "replicated" ? String(mode.replicas ?? 1) : "",
    variables: Object.entries(environment).map(([name, value], id) => ({ id, name, value })),
  };
}

function environmentOf({ variables }: Draft): Record<string, string> {
  const pairs = new Map<string, string>();
  for (const { name, value } of variables.filter(({ name, value }) => name || value)) {
    if (!name) throw new Error("A variable has a value but no name.");
    if (pairs.has(name)) throw new Error(`The variable ${name} is listed twice.`);
    pairs.set(name, value);
  }
  return Object.fromEntries(pairs);
}

/** Has only what the user has edited, so that it does not undo a concurrent change of something else. */
export function patchOf(initial: Draft, draft: Draft): Partial<ServicePatch> {
  return {
    image: draft.image === initial.image ? undefined : draft.image,
    replicas: draft.replicas === initial.replicas ? undefined : replicasOf(draft.replicas),
    environment: changedPairs(environmentOf(initial), environmentOf(draft)),
  };
}

/** Leaves out other services that stay as they are, and adds the variables' new values, which the server withholds. */
export function planOf(plan: StackApplied, name: string, { environment = {} }: Partial<ServicePatch>): StackApplied {
  const withValue = (change: FieldChange) => {
    const [variable = "", value] =
      Object.entries(environment).find(([key]) => change.field === `environment.${key}`) ?? [];
    if (value === undefined || (value && looksSecret([variable, value]))) return change;
    // The schema declares any JSON value as an object.
    return { ...change, new: value === null ? "(removed)" : JSON.stringify(value) } as unknown as FieldChange;
  };
  const services = plan.services?.filter(({ service, action }) => service === name || action === "changed");
  return { ...plan, services: services?.map((change) => ({ ...change, fields: change.fields.map(withValue) })) };
}
