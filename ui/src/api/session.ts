// The user who is logged in, and what they may do. The server enforces the same rules.

import { createContext, useContext } from "react";
import { environment } from "./environment";
import type { Role, Whoami } from "./types";

export const ROLES: Role[] = ["read-only", "restricted", "member", "owner"];

export type Permission = "read" | "deploy" | "manage" | "host-access" | "own" | "admin";

const LOWEST_ROLE = { read: "read-only", deploy: "restricted", manage: "member", own: "owner" } as const;

export const SessionContext = createContext<Whoami | null>(null);

export function useSession(): Whoami {
  const session = useContext(SessionContext);
  if (!session) throw new Error("useSession needs a logged-in user");
  return session;
}

export function grantOf(session: Whoami) {
  return session.environments.find((grant) => grant.environment === environment);
}

/** Without `stack`, the permission must hold for the whole environment. With `*`, any stack will do. */
export function useCan(): (permission: Permission, stack?: string) => boolean {
  const session = useSession();
  const grant = grantOf(session);
  return (permission, stack) => {
    if (session.admin) return true;
    if (!grant || permission === "admin") return false;
    if (grant.stacks && stack !== "*" && !grant.stacks.includes(stack ?? "")) return false;
    if (permission === "host-access") return grant.host_access;
    return ROLES.indexOf(grant.role) >= ROLES.indexOf(LOWEST_ROLE[permission]);
  };
}
