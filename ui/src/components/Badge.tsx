import type { ReactNode } from "react";

export type Tone = "ok" | "warn" | "bad" | "info" | "neutral";

const STATES: Record<Exclude<Tone, "neutral">, string[]> = {
  ok: ["succeeded", "active", "healthy", "ready", "running", "valid", "ok", "complete", "created", "move", "allow"],
  info: ["updating", "upgraded", "starting", "initializing", "joining", "changed"],
  warn: [
    "interrupted",
    "missed",
    "degraded",
    "pending",
    "paused",
    "rolling-back",
    "rolled-back",
    "suspect",
    "draining",
    "drained",
    "expiring",
    "wait",
    "warn",
    "denied",
    "no-backends",
  ],
  bad: [
    "unhealthy",
    "failed",
    "dead",
    "control-lost",
    "expired",
    "down",
    "unavailable",
    "removed",
    "disabled",
    "deny",
    "fail",
  ],
};

export function toneOf(state: string): Tone {
  const found = Object.entries(STATES).find(([, states]) => states.includes(state));
  return (found?.[0] as Tone | undefined) ?? "neutral";
}

export function Badge({ tone = "neutral", children }: { tone?: Tone; children: ReactNode }) {
  return <span className={`badge tone-${tone}`}>{children}</span>;
}

/** A state of the API, such as `healthy` or `rolling-back`, in its colour. */
export function StateBadge({ state }: { state: string }) {
  return <span className={`badge state tone-${toneOf(state)}`}>{state.replaceAll("-", " ")}</span>;
}

export function Labels({ labels }: { labels: Record<string, string> }) {
  return (
    <span className="chips">
      {Object.entries(labels).map(([key, value]) => (
        <span className="chip" key={key}>
          {value ? `${key}=${value}` : key}
        </span>
      ))}
    </span>
  );
}
