// The login: a password is exchanged for a ticket, and is not kept.

import { base64Encode } from "@bufbuild/protobuf/wire";
import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { api, failureOf, setToken } from "../api";
import { beginLogin, configuredProvider, finishLogin, isReturning } from "../oidc";
import { usePoll } from "../poll";
import { onSubmit } from "../ui/controls";
import { Notice } from "../ui/states";

async function createTicket(user: string, password: string): Promise<string> {
  const authorization = `Basic ${base64Encode(new TextEncoder().encode(`${user}:${password}`))}`;
  return (await api.access.createTicket({}, { headers: { authorization } })).ticket;
}

/** `onSkip` is given if the broker lets people in without a login. */
export function Login({ why, onSkip }: { why?: string; onSkip?: () => void }): VNode {
  const provider = usePoll(configuredProvider, [], 60_000).data;
  const [problem, setProblem] = useState<string>();
  const [isBusy, setBusy] = useState(false);
  const attempt = (work: Promise<void>): void => {
    setBusy(true);
    work.catch((error) => setProblem(failureOf(error).message)).finally(() => setBusy(false));
  };
  useEffect(() => {
    if (isReturning()) attempt(finishLogin().then(setToken));
  }, []);
  return (
    <main class="login">
      <form
        class="card"
        onSubmit={onSubmit((field) => attempt(createTicket(field("user").trim(), field("password")).then(setToken)))}
      >
        <img src="console/icon.svg" alt="" width="40" height="40" />
        <div>
          <h1>Log in to mq</h1>
          <p class="muted">{location.host}</p>
        </div>
        {(problem ?? why) && <Notice tone="bad">{problem ?? why}</Notice>}
        {!isSecureContext && (
          <Notice tone="warn">This connection does not use TLS, so others on the network can read the password.</Notice>
        )}
        <label class="field">
          User
          <input name="user" autocomplete="username" autocapitalize="none" required />
        </label>
        <label class="field">
          Password
          <input name="password" type="password" autocomplete="current-password" required />
        </label>
        <button type="submit" class="primary" disabled={isBusy}>
          Log in
        </button>
        {provider && (
          <button type="button" disabled={isBusy} onClick={() => attempt(beginLogin(provider))}>
            Use single sign-on
          </button>
        )}
        {onSkip && (
          <button type="button" class="quiet" onClick={onSkip}>
            Continue without logging in
          </button>
        )}
      </form>
    </main>
  );
}
