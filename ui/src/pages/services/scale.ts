// The initial value, the limits and the explanation of the Scale dialog's field.

import type { Service, ServiceSpec } from "../../api/types";
import { plural } from "../../util/format";

const REPLICAS_MAX = 100_000;

export function isScalable({ kind, scaling }: Service): boolean {
  return kind === "replicated" || (kind === "replicated-job" && Boolean(scaling?.schedule));
}

/** The count comes from the spec, because `desired` is 0 while a service sleeps and between the runs of a job. */
export function scaleField({ scaling }: Pick<Service, "scaling">, { mode }: Partial<ServiceSpec>) {
  const replicas = (mode?.kind === "replicated" ? mode.replicas : null) ?? 1;
  const [min, max] = [scaling?.min ?? 0, scaling?.max ?? REPLICAS_MAX];
  const count = plural(replicas, "replica");
  const sentences = [
    scaling?.schedule
      ? `Each run has ${count}.`
      : scaling?.is_asleep
        ? `It is idle, and wakes with ${count}.`
        : `It has ${count} now.`,
    scaling?.max != null &&
      `Autoscaling controls the count between ${min} and ${max}, and can change the number that you set.`,
  ];
  return { defaultValue: replicas, min, max, hint: sentences.filter(Boolean).join(" ") };
}

/** The form has no field until the spec has loaded. That must not be read as zero replicas. */
export function replicasOf(text: string): number {
  if (text === "") throw new Error("Enter the number of replicas.");
  return Number(text);
}
