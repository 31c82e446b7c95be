// Cached reads of the API.

import { QueryClient, useQuery, type UseQueryResult } from "@tanstack/react-query";
import { api, ApiError, withParams, type Params } from "./client";

/** Some values, such as the time until a certificate expires, change without a change notification. */
const FALLBACK_INTERVAL_MS = 15_000;

export const queryClient = new QueryClient({
  defaultOptions: {
    // The browser's idea of being offline says nothing about a server on the local network.
    queries: { networkMode: "always", retry: false, gcTime: 60_000, refetchOnWindowFocus: false },
  },
});

export interface ReadOptions {
  params?: Params;
  /** Poll at this interval, instead of reloading when the fleet changes. */
  everyMs?: number;
  /** Load once, and never reload. */
  once?: boolean;
  enabled?: boolean;
}

export type Read<T> = UseQueryResult<T, ApiError>;

/** Reads `path`, and reads it again whenever the fleet changes. */
export function useApi<T>(path: string, { params, everyMs, once = false, enabled }: ReadOptions = {}): Read<T> {
  const url = withParams(path, params);
  return useQuery<T, ApiError>({
    queryKey: [once ? "once" : everyMs ? "polled" : "live", url],
    queryFn: ({ signal }) => api.get<T>(url, signal),
    refetchInterval: once ? false : (everyMs ?? FALLBACK_INTERVAL_MS),
    gcTime: once ? 0 : undefined,
    enabled,
  });
}

/** The data of a read whose errors are not displayed. A failed reload keeps the old data, which must not be used. */
export function currentData<T>({ data, error }: Read<T>): T | undefined {
  // If the server is unreachable, the whole page keeps its last state under a warning.
  return error && error.status !== 0 ? undefined : data;
}

/** Reloads what the page shows. */
export function refresh(): Promise<void> {
  return queryClient.invalidateQueries({ queryKey: ["live"] });
}
