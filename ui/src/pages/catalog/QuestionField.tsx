import type { ChangeEvent } from "react";
import { useApi } from "../../api/query";
import type { CatalogQuestion } from "../../api/types";
import { Input, Select, TextArea, type Option } from "../../components/Field";

/** The lists from which questions of these types are answered. */
const LISTS = new Map([
  ["service", "/v1/services"],
  ["certificate", "/v1/certificates"],
  ["secret", "/v1/secrets"],
]);

interface Props {
  question: CatalogQuestion;
  /** Null stands for a stored secret that is kept. */
  value: string | null;
  error?: string;
  onChange: (value: string) => void;
}

export function QuestionField({ question, value, error, onChange }: Props) {
  const { variable, type, options, required } = question;
  const list = LISTS.get(type);
  const objects =
    useApi<{ name: string; stack?: string | null }[]>(list ?? "", { enabled: list !== undefined }).data ?? [];
  const common = {
    label: `${question.label || variable}${required ? " *" : ""}`,
    hint: question.description,
    error,
    required: required && value !== null,
    value: value ?? "",
    onChange: (event: ChangeEvent<{ value: string }>) => onChange(event.target.value),
  };
  // The current value is always a choice, so that the form shows what it sends.
  const select = (choices: string[]) => {
    const all = [...new Set([...choices, common.value])].filter(Boolean);
    const blank: Option[] =
      !required || !common.value ? [["", value === null ? "Unchanged" : required ? "Choose…" : "None"]] : [];
    return <Select {...common} options={[...blank, ...all]} />;
  };
  const placeholder = value === null ? "Unchanged" : undefined;
  if (list) return select(objects.map(({ name, stack }) => (type === "service" ? `${stack}/${name}` : name)));
  switch (type) {
    case "enum":
      return select(options);
    case "boolean":
      return select(["true", "false"]);
    case "multiline":
      return <TextArea {...common} placeholder={placeholder} />;
    case "password":
      return <Input {...common} type="password" autoComplete="new-password" placeholder={placeholder} />;
    case "int":
      return <Input {...common} inputMode="numeric" placeholder={placeholder} />;
    case "float":
      return <Input {...common} inputMode="decimal" placeholder={placeholder} />;
    default:
      return <Input {...common} placeholder={placeholder} />;
  }
}
