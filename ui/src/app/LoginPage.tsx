import { useEffect, useState } from "react";
import { api, send, withParams } from "../api/client";
import { useApi } from "../api/query";
import type { LoginLink, LoginMethod } from "../api/types";
import { fieldsOf, useTask, type Fields } from "../components/Action";
import { Button } from "../components/Button";
import { Input, Select } from "../components/Field";
import { ErrorNotice, Notice } from "../components/States";
import { path } from "../util/url";

const here = () => location.pathname + location.search;

async function withPassword(fields: Fields) {
  const provider = fields("provider") || undefined;
  await api.post("/v1/login", { user: fields("user"), password: fields("password"), provider, cookie: true });
  location.reload();
}

/** The key is exchanged for a session cookie, so the browser never stores it. */
async function withKey(fields: Fields) {
  const key = fields("key").trim();
  if (!/^[!-~]+$/.test(key)) throw new Error("This is not an API key. Keys start with remuda_key_.");
  const request = { body: { return_to: here() }, headers: { Authorization: `Bearer ${key}` } };
  location.replace((await send<LoginLink>("POST", "/v1/ui/links", request)).path);
}

export function LoginPage({ hasExpired }: { hasExpired: boolean }) {
  const methods = useApi<LoginMethod[]>("/v1/login/providers", { once: true }).data ?? [];
  const directories = methods.filter((method) => method.takes_password).map((method) => method.provider);
  const [usesKey, setUsesKey] = useState(false);
  const task = useTask();
  useEffect(() => {
    document.title = "Log in · Remuda";
  }, []);
  const submit = (fields: Fields) => void task.run(() => (usesKey ? withKey : withPassword)(fields));
  return (
    <main className="login">
      <img src="/favicon.svg" alt="" width={44} height={44} />
      <h1>Log in to Remuda</h1>
      <form className="card card-body" onSubmit={(event) => submit(fieldsOf(event))}>
        {hasExpired && <Notice tone="warn">Your session has ended. Log in again to continue.</Notice>}
        {usesKey ? (
          <Input label="API key" name="key" type="password" required autoFocus />
        ) : (
          <>
            {directories.length > 1 && <Select label="Provider" name="provider" options={directories} />}
            {directories.length === 1 && <input type="hidden" name="provider" value={directories[0]} />}
            <Input label="User name" name="user" autoComplete="username" required autoFocus />
            <Input label="Password" name="password" type="password" autoComplete="current-password" required />
          </>
        )}
        <ErrorNotice error={task.error} />
        <Button type="submit" variant="primary" busy={task.isBusy}>
          Log in
        </Button>
        {methods
          .filter((method) => !method.takes_password)
          .map(({ provider }) => (
            <a
              key={provider}
              className="button"
              href={withParams(path`/v1/login/browser/${provider}`, { return_to: here() })}
            >
              Continue with {provider}
            </a>
          ))}
        <Button variant="ghost" onClick={() => setUsesKey(!usesKey)}>
          {usesKey ? "Use a password" : "Use an API key"}
        </Button>
      </form>
      <p className="muted">
        Or run <code className="chip">remuda ui</code> for a one-time login link.
      </p>
    </main>
  );
}
