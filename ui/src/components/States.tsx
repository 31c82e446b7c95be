// The loading, empty and error states that all pages share.

import {
  CircleAlert,
  CircleCheck,
  GitCompareArrows,
  Info,
  Inbox,
  Lock,
  SearchX,
  TriangleAlert,
  Unplug,
  type LucideIcon,
} from "lucide-react";
import type { ReactNode } from "react";
import { ApiError, isConflict } from "../api/client";
import type { Read } from "../api/query";
import type { Tone } from "./Badge";
import { Button } from "./Button";

/** A message of the server, which puts names and commands between backticks. */
export function Message({ text }: { text: string }) {
  return text.split(/`([^`\n]+)`/).map((part, index) =>
    index % 2 ? (
      <code key={index} className="quoted">
        {part}
      </code>
    ) : (
      part
    ),
  );
}

export function Loading({ rows = 3 }: { rows?: number }) {
  return (
    <div className="skeleton" role="status" aria-label="Loading">
      {Array.from({ length: rows }, (_, row) => (
        <span key={row} />
      ))}
    </div>
  );
}

interface EmptyProps {
  icon?: LucideIcon;
  title: string;
  action?: ReactNode;
  children?: ReactNode;
}

export function Empty({ icon: Icon = Inbox, title, action, children }: EmptyProps) {
  return (
    <div className="empty">
      <Icon aria-hidden />
      <h3>{title}</h3>
      {children && <p>{children}</p>}
      {action && <div className="row">{action}</div>}
    </div>
  );
}

const FAILURES: Record<number, [LucideIcon, string]> = {
  0: [Unplug, "No connection"],
  403: [Lock, "Your role does not allow this"],
  404: [SearchX, "Not found"],
};

export function Failure({ error, retry }: { error: ApiError; retry: () => void }) {
  const [icon, title] = FAILURES[error.status] ?? [CircleAlert, "This could not be loaded"];
  return (
    <div role="alert">
      <Empty icon={icon} title={title} action={<Button onClick={retry}>Try again</Button>}>
        <Message text={error.message} />
      </Empty>
    </div>
  );
}

/** Renders the result of a read. If a reload fails because of an outage, the last result stays visible. */
export function Loaded<T>({ read, children }: { read: Read<T>; children: (data: T) => ReactNode }) {
  const { data, error } = read;
  const isOutage = error && (error.status === 0 || error.status >= 500);
  if (error && (data === undefined || !isOutage)) return <Failure error={error} retry={() => void read.refetch()} />;
  if (data === undefined) return <Loading />;
  return (
    <>
      {error && error.status !== 0 && <Notice tone="warn">This may be out of date: {error.message}</Notice>}
      {children(data)}
    </>
  );
}

const NOTICE_ICONS = { ok: CircleCheck, warn: TriangleAlert, bad: CircleAlert, info: Info, neutral: Info };

export function Notice({
  tone = "info",
  actions,
  children,
}: {
  tone?: Tone;
  actions?: ReactNode;
  children: ReactNode;
}) {
  const Icon = NOTICE_ICONS[tone];
  return (
    <div className={`notice tone-${tone}`} role={tone === "bad" ? "alert" : "status"}>
      <Icon aria-hidden />
      <div>{typeof children === "string" ? <Message text={children} /> : children}</div>
      {actions && <span className="row">{actions}</span>}
    </div>
  );
}

export function Notices({ tone, texts = [] }: { tone: Tone; texts?: string[] }) {
  return texts.map((text, index) => (
    <Notice key={index} tone={tone}>
      {text}
    </Notice>
  ));
}

/** Reports that someone else changed what the user is editing. */
export function ConflictNotice({ children }: { children: ReactNode }) {
  return (
    <div className="notice conflict tone-bad" role="alert">
      <GitCompareArrows aria-hidden />
      <div>
        <strong>Conflict with another change</strong>
        {children}
      </div>
    </div>
  );
}

/** The error of a change, with all of its validation errors. */
export function ErrorNotice({ error }: { error: Error | null }) {
  if (!error) return null;
  if (isConflict(error)) {
    return (
      <ConflictNotice>
        <Message text={error.message} />
      </ConflictNotice>
    );
  }
  const fields = error instanceof ApiError ? error.errors : [];
  return (
    <Notice tone="bad">
      {fields.length === 0 && <Message text={error.message} />}
      {fields.map(({ field, message }, index) => (
        <p key={index}>
          {field && <code>{field}</code>} <Message text={message} />
        </p>
      ))}
    </Notice>
  );
}
