// A dialog that jumps to a page, stack, service or host by name.

import { useState, type KeyboardEvent } from "react";
import { useNavigate } from "react-router";
import { useApi } from "../api/query";
import { useCan } from "../api/session";
import type { Host, Service, Stack } from "../api/types";
import { Dialog } from "../components/Dialog";
import { NoMatch } from "../components/Table";
import { matches } from "../util/format";
import { path, servicePage } from "../util/url";

const RESULTS_MAX = 10;

interface Target {
  label: string;
  to: string;
}

export function QuickFind({ sections, onClose }: { sections: Target[]; onClose: () => void }) {
  const navigate = useNavigate();
  const can = useCan();
  const [text, setText] = useState("");
  const [selected, setSelected] = useState(0);
  const stacks = useApi<Stack[]>("/v1/stacks", { once: true }).data ?? [];
  const services = useApi<Service[]>("/v1/services", { once: true }).data ?? [];
  const hosts = useApi<Host[]>("/v1/hosts", { once: true, enabled: can("read") }).data ?? [];
  const results = [
    ...sections.map(({ label, to }) => ({ label, to, kind: "Page" })),
    ...stacks.map(({ name }) => ({ label: name, to: path`/stacks/${name}`, kind: "Stack" })),
    ...services.map(({ stack, name }) => ({
      label: `${stack}/${name}`,
      to: servicePage(`${stack}/${name}`),
      kind: "Service",
    })),
    ...hosts.map(({ name }) => ({ label: name, to: path`/hosts/${name}`, kind: "Host" })),
  ]
    .filter(({ label }) => matches(label, text))
    .slice(0, RESULTS_MAX);

  const open = (target?: Target) => {
    if (!target) return;
    void navigate(target.to);
    onClose();
  };
  const onKeyDown = (event: KeyboardEvent) => {
    const step = { ArrowDown: 1, ArrowUp: results.length - 1 }[event.key];
    if (event.key === "Enter") open(results[selected]);
    else if (step) setSelected((selected + step) % Math.max(1, results.length));
    else return;
    event.preventDefault();
  };
  return (
    <Dialog title="Find" onClose={onClose}>
      <div className="dialog-body">
        <input
          role="combobox"
          aria-label="Name"
          aria-expanded
          aria-controls="results"
          aria-activedescendant={`result-${selected}`}
          placeholder="Stack, service or host"
          value={text}
          onKeyDown={onKeyDown}
          onChange={(event) => {
            setText(event.target.value);
            setSelected(0);
          }}
        />
        <ul id="results" className="results" role="listbox" aria-label="Results">
          {results.map((result, index) => (
            <li
              key={result.to}
              id={`result-${index}`}
              role="option"
              aria-selected={index === selected}
              onClick={() => open(result)}
            >
              {result.label} <small>{result.kind}</small>
            </li>
          ))}
        </ul>
        {results.length === 0 && <NoMatch />}
      </div>
    </Dialog>
  );
}
