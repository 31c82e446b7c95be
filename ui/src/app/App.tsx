// Decides between the login page and the application.

import { useQuery } from "@tanstack/react-query";
import { Lock } from "lucide-react";
import { useEffect } from "react";
import { api, csrfToken, isLoggedOut, type ApiError } from "../api/client";
import { environment, environmentUrl } from "../api/environment";
import { grantOf, SessionContext } from "../api/session";
import type { Whoami } from "../api/types";
import { Button } from "../components/Button";
import { Empty, Failure, Loading } from "../components/States";
import { useStore } from "../util/store";
import { LoginPage } from "./LoginPage";
import { isLoggingOut, logOut } from "./logOut";
import { Shell } from "./Shell";

/** The server fills this in, which saves a request that would fail. */
const hadSession = document.querySelector<HTMLMetaElement>("meta[name=remuda-signed-in]")?.content !== "false";

/** Roles can change during a session. */
const IDENTITY_INTERVAL_MS = 30_000;

async function identify(): Promise<Whoami> {
  const identity = await api.get<Whoami>("/v1/whoami");
  csrfToken.set(identity.csrf_token ?? "");
  return identity;
}

export function App() {
  const hasEnded = useStore(isLoggedOut);
  const isLeaving = useStore(isLoggingOut);
  const needsLogin = hasEnded || !hadSession;
  const {
    data: session,
    error,
    refetch,
  } = useQuery<Whoami, ApiError>({
    queryKey: ["identity"],
    queryFn: identify,
    refetchInterval: IDENTITY_INTERVAL_MS,
    enabled: !needsLogin && !isLeaving,
  });
  if (isLeaving) return <Loading />;
  if (needsLogin) return <LoginPage hasExpired={session !== undefined} />;
  if (!session) return error ? <Failure error={error} retry={() => void refetch()} /> : <Loading />;
  if (!grantOf(session)) return <NoRole session={session} />;
  return (
    <SessionContext value={session}>
      <Shell />
    </SessionContext>
  );
}

function NoRole({ session }: { session: Whoami }) {
  const first = session.environments[0]?.environment;
  const isStartPage = location.pathname === "/";
  useEffect(() => {
    if (first && isStartPage) location.replace(environmentUrl(first));
  }, [first, isStartPage]);
  if (first && isStartPage) return <Loading />;
  const actions = (
    <>
      {first && (
        <a className="button primary" href={environmentUrl(first)}>
          Open {first}
        </a>
      )}
      <Button onClick={logOut}>Log out</Button>
    </>
  );
  return (
    <Empty icon={Lock} title={`No access to the environment ${environment}`} action={actions}>
      It does not exist, or {session.name} has no role in it. An owner can add you as a member.
    </Empty>
  );
}
