import { useLocation, useNavigate } from "react-router";

/** A template tag that escapes each value as one path segment. */
export function path(parts: TemplateStringsArray, ...values: (string | number)[]): string {
  return String.raw(parts, ...values.map((value) => encodeURIComponent(value)));
}

/** The page of a service, from its `stack/service` name. */
export function servicePage(fullName: string): string {
  const [stack = "", service = ""] = fullName.split("/");
  return path`/stacks/${stack}/services/${service}`;
}

export function containerPage(name: string): string {
  return path`/containers/${name}`;
}

/** State that is kept in the query string, so that the URL can be shared. */
export function useParam(name: string, fallback = ""): [string, (value: string) => void] {
  const { search } = useLocation();
  const navigate = useNavigate();
  const set = (value: string) => {
    // The address bar already has the changes that React has not rendered yet.
    const params = new URLSearchParams(window.location.search);
    if (value === fallback) params.delete(name);
    else params.set(name, value);
    void navigate({ search: params.toString() }, { replace: true });
  };
  return [new URLSearchParams(search).get(name) ?? fallback, set];
}
