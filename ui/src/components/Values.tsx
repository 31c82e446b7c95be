// Small displays of single values.

import { Check, Copy } from "lucide-react";
import { useState } from "react";
import { count, relativeTime } from "../util/format";
import { createStore, useStore } from "../util/store";
import type { Tone } from "./Badge";
import { Button } from "./Button";
import { toast } from "./Toasts";

const minuteTick = createStore(0);
setInterval(() => minuteTick.set(Date.now()), 60_000);

export function Time({ time }: { time: string | null | undefined }) {
  useStore(minuteTick);
  if (!time) return <span className="muted">–</span>;
  return (
    <time dateTime={time} title={new Date(time).toLocaleString()}>
      {/* eslint-disable-next-line react-hooks/purity -- The last tick can be a minute old, and older than `time`. */}
      {relativeTime(time, Date.now())}
    </time>
  );
}

/** A bar that is filled to `share`, from 0 to 1. By default it changes colour as it fills up. */
export function Meter({ share, label, tone }: { share: number; label: string; tone?: Tone }) {
  const filled = Math.round(Math.min(1, share || 0) * 100);
  return (
    <span
      className={`meter tone-${tone ?? (filled >= 90 ? "bad" : filled >= 75 ? "warn" : "info")}`}
      role="meter"
      aria-label={label}
      aria-valuenow={filled}
    >
      <span style={{ width: `${filled}%` }} />
    </span>
  );
}

export function Replicas({ healthy, desired }: { healthy: number; desired: number }) {
  return (
    <span className="replicas">
      <Meter share={desired && healthy / desired} label="Healthy replicas" tone={healthy >= desired ? "ok" : "warn"} />
      {count(healthy)}/{count(desired)}
    </span>
  );
}

/** A command or secret with a button that copies it. */
export function Copyable({ text }: { text: string }) {
  const [copied, setCopied] = useState("");
  const copy = () =>
    navigator.clipboard.writeText(text).then(
      () => setCopied(text),
      () => toast("The browser blocked the clipboard. Select the text and copy it.", "bad"),
    );
  return (
    <div className="copyable">
      <code>{text}</code>
      <Button
        small
        variant="ghost"
        icon={copied === text ? Check : Copy}
        aria-label="Copy"
        onClick={() => void copy()}
      />
    </div>
  );
}
