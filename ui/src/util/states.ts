// One word for the condition of an object. The API reports its lifecycle and its health separately.

import type { Container, FleetStatus, Host, Service, Stack } from "../api/types";

export function containerState({ state, health }: Pick<Container, "state" | "health">): string {
  return state === "running" ? health : state;
}

export function hostState({ state, availability }: Pick<Host, "state" | "availability">): string {
  return state === "ready" ? { active: "ready", pause: "paused", drain: "drained" }[availability] : state;
}

export function serviceState(service: Service): string {
  const { state, desired, healthy, health, scaling, completed } = service;
  if (state !== "active") return state;
  if (scaling?.is_asleep) return "sleeping";
  if (desired === 0 && scaling?.schedule) return "scheduled";
  if (completed != null)
    return completed >= desired
      ? "complete"
      : health === "unhealthy"
        ? "failed"
        : service.running > 0
          ? "running"
          : "pending";
  if (healthy >= desired) return desired === 0 && service.kind === "replicated" ? "no-replicas" : "healthy";
  // Containers that are not restarted have exited successfully.
  if (health === "healthy") return healthy > 0 ? "healthy" : "complete";
  if (healthy > 0) return "degraded";
  return health === "unhealthy" ? "down" : "pending";
}

export function stackState({ state, healthy, desired }: Pick<Stack, "state" | "healthy" | "desired">): string {
  if (state !== "active") return state;
  return healthy >= desired ? "healthy" : healthy > 0 ? "degraded" : "unavailable";
}

/**
 * A stack's `desired` includes jobs that have finished, which would make it look degraded. This leaves them out if the
 * fleet's status has no problem with the stack. That status lists stacks worst first, and omits the rest.
 */
export function withoutFinished<T extends Omit<Stack, "generation">>(
  stack: T,
  status?: Pick<FleetStatus, "stack_list">,
): T {
  const listed = status?.stack_list.find(({ name }) => name === stack.name) ?? status?.stack_list.at(-1);
  return listed?.severity === "ok" && stack.state === "active" ? { ...stack, desired: stack.healthy } : stack;
}
