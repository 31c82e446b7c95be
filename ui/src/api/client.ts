// Requests to the REST API, with the session cookie.

import { plainText } from "../util/logLines";
import { createStore } from "../util/store";
import { environment } from "./environment";
import type { FieldError, Problem } from "./types";

/** An error response. The status is 0 if the server could not be reached. */
export class ApiError extends Error {
  constructor(
    readonly status: number,
    message: string,
    readonly errors: FieldError[] = [],
  ) {
    super(message);
  }
}

export type Params = Record<string, string | number | boolean | string[] | undefined>;
type Method = "GET" | "POST" | "PUT" | "PATCH" | "DELETE";

interface Options {
  body?: unknown;
  signal?: AbortSignal;
  headers?: Record<string, string>;
}

/** These must also work if the user has no role in the environment that the URL names. */
const SESSION_ROUTES = /^\/v1\/(whoami|login|logout|ui\/)/;

export const csrfToken = createStore("");
/** Set once the server rejects the session. */
export const isLoggedOut = createStore(false);
/** Whether the latest read came from a server that cannot reach a leader, and so from its own copy of the state. */
export const isLeaderless = createStore(false);

/** Appends a query string. Undefined and empty values are left out. */
export function withParams(path: string, params: Params = {}): string {
  const query = new URLSearchParams();
  for (const [name, value] of Object.entries(params)) {
    for (const item of [value ?? ""].flat()) if (item !== "") query.append(name, String(item));
  }
  return query.toString() ? `${path}?${query}` : path;
}

async function request(method: Method, url: string, { body, signal, headers }: Options): Promise<Response> {
  const all = new Headers(headers);
  if (method !== "GET" && csrfToken.get()) all.set("Remuda-CSRF-Token", csrfToken.get());
  if (body !== undefined) all.set("Content-Type", "application/json");
  if (!SESSION_ROUTES.test(url)) all.set("Remuda-Environment", environment);
  const init = { method, headers: all, signal, body: JSON.stringify(body), cache: "no-store" } as const;
  const response = await fetch(url, init).catch((error: unknown) => {
    throw signal?.aborted ? error : new ApiError(0, "The server cannot be reached.");
  });
  if (response.ok && method === "GET") isLeaderless.set(response.headers.has("Remuda-Stale"));
  if (response.ok) return response;
  // A wrong password is also a 401, and must not end the session.
  if (response.status === 401 && method === "GET") isLoggedOut.set(true);
  const problem = (await response.json().catch(() => ({}))) as Partial<Problem>;
  throw new ApiError(response.status, problem.detail || `The server returned ${response.status}.`, problem.errors);
}

/** Reasons, problems and events quote a container's last output, with its escape sequences. */
function withoutEscapes(key: string, value: unknown): unknown {
  return typeof value === "string" && ["reason", "message"].includes(key) ? plainText(value) : value;
}

export async function send<T = unknown>(method: Method, url: string, options: Options = {}): Promise<T> {
  const text = await (await request(method, url, options)).text();
  // A spec, also that of a plan, can have variables with those names.
  const quotesOutput = method === "GET" && !/\/(spec|source|compose)$/.test(url) && text.includes("\\u001b");
  return (text ? JSON.parse(text, quotesOutput ? withoutEscapes : undefined) : null) as T;
}

/** Whether a change was rejected because another one came first. */
export const isConflict = (error: unknown) => error instanceof ApiError && error.status === 412;

export interface Tagged<T> {
  data: T;
  etag: string | null;
}

export async function getTagged<T>(url: string, signal?: AbortSignal): Promise<Tagged<T>> {
  const response = await request("GET", url, { signal });
  return { data: (await response.json()) as T, etag: response.headers.get("ETag") };
}

export const api = {
  get: <T>(url: string, signal?: AbortSignal) => send<T>("GET", url, { signal }),
  post: <T = unknown>(url: string, body?: unknown) => send<T>("POST", url, { body }),
  /** With an `etag`, it fails with a conflict if the object has changed. */
  put: <T = unknown>(url: string, body: unknown, etag?: string | null) =>
    send<T>("PUT", url, { body, headers: etag ? { "If-Match": etag } : {} }),
  patch: <T = unknown>(url: string, body: unknown) => send<T>("PATCH", url, { body }),
  delete: <T = unknown>(url: string) => send<T>("DELETE", url),
};

/** Passes the text of a streaming response to `onText` until the stream ends. */
export async function stream(url: string, signal: AbortSignal, onText: (text: string) => void): Promise<void> {
  const response = await request("GET", url, { signal });
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  for (let chunk = await reader?.read(); chunk && !chunk.done; chunk = await reader?.read()) onText(chunk.value);
}

/** A WebSocket cannot carry headers, so the environment goes into the query string. */
export function openSocket(path: string, params: Params): WebSocket {
  const socket = new WebSocket(
    `wss://${location.host}${withParams(path, { ...params, "remuda-environment": environment })}`,
  );
  socket.binaryType = "arraybuffer";
  return socket;
}
