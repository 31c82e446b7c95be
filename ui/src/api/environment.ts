// The environment is part of the URL: /env/NAME/..., or no prefix for the default one.

export const DEFAULT_ENVIRONMENT = "default";

export function environmentUrl(name: string): string {
  return name === DEFAULT_ENVIRONMENT ? "/" : `/env/${encodeURIComponent(name)}/`;
}

// A login link names the environment in the query string.
const linked = new URLSearchParams(location.search).get("env");
if (linked) history.replaceState(null, "", environmentUrl(linked));

const prefix = /^\/env\/([\w.-]+)/.exec(location.pathname);

export const environment = prefix?.[1] ?? DEFAULT_ENVIRONMENT;
export const basePath = prefix?.[0] ?? "/";
