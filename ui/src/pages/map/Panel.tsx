// The frame of the details beside the map. On a phone it is a sheet at the bottom of the screen.

import { X } from "lucide-react";
import type { ReactNode } from "react";
import { Button } from "../../components/Button";

export function Panel({ title, close, children }: { title: ReactNode; close: () => void; children: ReactNode }) {
  return (
    <aside className="map-panel card" aria-label="Details">
      <header>
        <h2 aria-live="polite">{title}</h2>
        <Button small variant="ghost" icon={X} aria-label="Close the details" onClick={close} />
      </header>
      <div className="card-body">{children}</div>
    </aside>
  );
}

/** A row of large numbers. */
export function Figures({ figures }: { figures: [label: string, value: string, tone?: string | false][] }) {
  return (
    <dl className="map-figures">
      {figures.map(([label, value, tone]) => (
        <div key={label} className={tone ? `tone-${tone}` : undefined}>
          <dt>{label}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}
