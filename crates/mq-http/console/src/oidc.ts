// Logs in at an OpenID Connect provider, by the code flow with PKCE.

import * as oauth from "oauth4webapi";

const PENDING_KEY = "mq.oidc";

export interface Provider {
  issuer: string;
  client_id: string;
  scope: string;
}

interface Pending {
  provider: Provider;
  verifier: string;
  state: string;
  view: string;
}

/** The provider in the broker's configuration. */
export async function configuredProvider(): Promise<Provider | null> {
  return (await (await fetch("console/login.json")).json()).oidc;
}

function redirectUri(): string {
  return location.origin + location.pathname;
}

/** Only a provider on the user's own machine may do without TLS. */
function requestOptions({ issuer }: Provider): { [oauth.allowInsecureRequests]: boolean } {
  return { [oauth.allowInsecureRequests]: ["localhost", "127.0.0.1", "[::1]"].includes(new URL(issuer).hostname) };
}

async function discover(provider: Provider): Promise<oauth.AuthorizationServer> {
  const issuer = new URL(provider.issuer);
  return oauth.processDiscoveryResponse(issuer, await oauth.discoveryRequest(issuer, requestOptions(provider)));
}

/** Leaves the page for the provider's. */
export async function beginLogin(provider: Provider): Promise<void> {
  if (!isSecureContext) throw new Error("Single sign-on requires HTTPS, unless the console is on localhost.");
  const pending: Pending = {
    provider,
    verifier: oauth.generateRandomCodeVerifier(),
    state: oauth.generateRandomState(),
    view: location.hash,
  };
  const url = new URL((await discover(provider)).authorization_endpoint ?? "");
  const params = {
    response_type: "code",
    client_id: provider.client_id,
    scope: provider.scope,
    redirect_uri: redirectUri(),
    state: pending.state,
    code_challenge: await oauth.calculatePKCECodeChallenge(pending.verifier),
    code_challenge_method: "S256",
  };
  for (const [name, value] of Object.entries(params)) url.searchParams.set(name, value);
  sessionStorage.setItem(PENDING_KEY, JSON.stringify(pending));
  location.assign(url);
}

/** Whether the provider has just sent the user back. */
export function isReturning(): boolean {
  return sessionStorage.getItem(PENDING_KEY) !== null && new URLSearchParams(location.search).has("state");
}

/** Returns the access token, and goes back to the view at which the login began. */
export async function finishLogin(): Promise<string> {
  const { provider, verifier, state, view }: Pending = JSON.parse(sessionStorage.getItem(PENDING_KEY) ?? "");
  const answer = new URL(location.href);
  sessionStorage.removeItem(PENDING_KEY);
  history.replaceState(null, "", redirectUri());
  location.replace(view || "#/");
  const [server, client] = [await discover(provider), { client_id: provider.client_id }];
  const params = oauth.validateAuthResponse(server, client, answer, state);
  const response = await oauth.authorizationCodeGrantRequest(
    server,
    client,
    oauth.None(),
    params,
    redirectUri(),
    verifier,
    requestOptions(provider),
  );
  return (await oauth.processAuthorizationCodeResponse(server, client, response)).access_token;
}
