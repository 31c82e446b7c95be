import { Search } from "lucide-react";
import { useEffect, useId, useRef, type ComponentProps, type ReactNode } from "react";

interface Described {
  label: string;
  hint?: ReactNode;
  error?: string;
}

interface ControlProps {
  id: string;
  "aria-describedby": string;
  "aria-invalid": boolean;
}

function Frame({ label, hint, error, children }: Described & { children: (props: ControlProps) => ReactNode }) {
  const id = useId();
  return (
    <div className="field">
      <label htmlFor={id}>{label}</label>
      {children({ id, "aria-describedby": `${id}-hint`, "aria-invalid": Boolean(error) })}
      <small id={`${id}-hint`} className={error ? "error" : undefined}>
        {error ?? hint}
      </small>
    </div>
  );
}

export function Input({ label, hint, error, ...rest }: Described & ComponentProps<"input">) {
  return (
    <Frame {...{ label, hint, error }}>
      {(props) => <input autoComplete="off" autoCapitalize="off" spellCheck={false} {...props} {...rest} />}
    </Frame>
  );
}

export function TextArea({ label, hint, error, ...rest }: Described & ComponentProps<"textarea">) {
  return (
    <Frame {...{ label, hint, error }}>
      {(props) => <textarea rows={4} spellCheck={false} {...props} {...rest} />}
    </Frame>
  );
}

/** A value, or a value and its label. */
export type Option = string | [value: string, label: string];

export function Options({ options }: { options: Option[] }) {
  return options.map((option) => {
    const [value, label] = typeof option === "string" ? [option, option] : option;
    return (
      <option key={value} value={value}>
        {label}
      </option>
    );
  });
}

export function Select({
  label,
  hint,
  error,
  options,
  ...rest
}: Described & ComponentProps<"select"> & { options: Option[] }) {
  return (
    <Frame {...{ label, hint, error }}>
      {(props) => (
        <select {...props} {...rest}>
          <Options options={options} />
        </select>
      )}
    </Frame>
  );
}

export function Checkbox({ label, ...rest }: { label: string } & ComponentProps<"input">) {
  return (
    <label className="checkbox">
      <input type="checkbox" {...rest} />
      {label}
    </label>
  );
}

interface ValueProps {
  label: string;
  value: string;
  onChange: (value: string) => void;
}

/** A drop-down list for a toolbar. */
export function Picker({ label, value, onChange, options }: ValueProps & { options: Option[] }) {
  return (
    <select aria-label={label} value={value} onChange={(event) => onChange(event.target.value)}>
      <Options options={options} />
    </select>
  );
}

/** The input keeps its own text while it has the focus, because a value from the URL arrives too late for fast typing. */
export function Filter({ label, value, onChange }: ValueProps) {
  const input = useRef<HTMLInputElement>(null);
  useEffect(() => {
    if (input.current && input.current !== document.activeElement) input.current.value = value;
  }, [value]);
  return (
    <span className="filter">
      <Search aria-hidden />
      <input
        ref={input}
        type="search"
        aria-label={label}
        placeholder={label}
        defaultValue={value}
        onChange={(event) => onChange(event.target.value)}
      />
    </span>
  );
}
