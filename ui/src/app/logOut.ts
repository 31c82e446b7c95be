import { flushSync } from "react-dom";
import { api, type ApiError } from "../api/client";
import { toast } from "../components/Toasts";
import { removeAllDrafts } from "../util/drafts";
import { createStore } from "../util/store";

/** While it is set, no page is rendered, so that no request races with the end of the session. */
export const isLoggingOut = createStore(false);

export function logOut() {
  // The page closes its streams when it is unmounted. The server would reset those that are still open.
  flushSync(() => isLoggingOut.set(true));
  removeAllDrafts();
  api.post("/v1/logout").then(
    () => location.assign("/"),
    (error: ApiError) => {
      if (error.status === 401) return location.assign("/");
      isLoggingOut.set(false);
      toast(`You are still logged in: ${error.message}`, "bad");
    },
  );
}
