import { X } from "lucide-react";
import { createStore, useStore } from "../util/store";
import { Button } from "./Button";
import { Notice } from "./States";

interface Toast {
  tone: "ok" | "bad";
  text: string;
}

const VISIBLE_MS = 5000;
const TOASTS_MAX = 3;
const toasts = createStore<Toast[]>([]);

function dismiss(toast: Toast) {
  toasts.set(toasts.get().filter((other) => other !== toast));
}

/** Shows the result of an action. An error stays until it is dismissed. */
export function toast(text: string, tone: Toast["tone"] = "ok") {
  const added = { tone, text };
  toasts.set([...toasts.get(), added].slice(-TOASTS_MAX));
  if (tone === "ok") setTimeout(() => dismiss(added), VISIBLE_MS);
}

export function Toasts() {
  return (
    <div className="toasts" aria-live="polite">
      {useStore(toasts).map((item, index) => (
        <Notice
          key={index}
          tone={item.tone}
          actions={<Button small variant="ghost" icon={X} aria-label="Dismiss" onClick={() => dismiss(item)} />}
        >
          {item.text}
        </Notice>
      ))}
    </div>
  );
}
