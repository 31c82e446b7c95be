// Follows /v1/watch, and reloads the page's data after each change of the fleet.

import { useEffect } from "react";
import { createStore, useStore } from "../util/store";
import { isLeaderless, stream } from "./client";
import { refresh } from "./query";

export type Connection = "connecting" | "live" | "leaderless" | "disconnected";

const RELOAD_PAUSE_MIN_MS = 400;
/** The pause after a reload, as a multiple of its duration. It keeps a large, busy fleet from saturating the server. */
const RELOAD_PAUSE_FACTOR = 4;
const RECONNECT_MS = 2000;
/** The server sends a keep-alive every 10 seconds. */
const SILENCE_MAX_MS = 25_000;

const connection = createStore<Connection>("connecting");
const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

let isStale = false;
let isReloading = false;

async function reload() {
  isStale = true;
  if (isReloading) return;
  isReloading = true;
  while (isStale) {
    isStale = false;
    const start = performance.now();
    await refresh();
    await sleep(Math.max(RELOAD_PAUSE_MIN_MS, RELOAD_PAUSE_FACTOR * (performance.now() - start)));
  }
  isReloading = false;
}

async function follow(stop: AbortSignal) {
  while (!stop.aborted) {
    const attempt = new AbortController();
    const abort = () => attempt.abort();
    stop.addEventListener("abort", abort);
    let watchdog = setTimeout(abort, SILENCE_MAX_MS);
    const onText = (text: string) => {
      clearTimeout(watchdog);
      watchdog = setTimeout(abort, SILENCE_MAX_MS);
      connection.set("live");
      if (text.includes("generation")) void reload();
    };
    // Every failure has the same remedy, which is to reconnect.
    await stream("/v1/watch", attempt.signal, onText).catch(() => undefined);
    clearTimeout(watchdog);
    stop.removeEventListener("abort", abort);
    if (stop.aborted) return;
    connection.set("disconnected");
    await sleep(RECONNECT_MS);
  }
}

/** Keeps the stream open while the tab is visible. A browser allows few connections to one server. */
export function useLiveUpdates(): Connection {
  useEffect(() => {
    let current = new AbortController();
    const restart = () => {
      current.abort();
      current = new AbortController();
      if (!document.hidden) void follow(current.signal);
    };
    restart();
    document.addEventListener("visibilitychange", restart);
    return () => {
      document.removeEventListener("visibilitychange", restart);
      current.abort();
    };
  }, []);
  const state = useStore(connection);
  const hasNoLeader = useStore(isLeaderless);
  return state === "live" && hasNoLeader ? "leaderless" : state;
}
