import { createHash, generateKeyPairSync, sign } from "node:crypto";
import { writeFileSync } from "node:fs";
import { text } from "node:stream/consumers";
import { expect, press, serve, test } from "../fixtures";

test("single sign-on with PKCE returns to the view, and a wrong state is refused", async ({ page, cluster }, info) => {
  const { publicKey, privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  writeFileSync(info.outputPath("keys.json"), JSON.stringify({ keys: [publicKey.export({ format: "jwk" })] }));
  let [asked, suffix] = [new URLSearchParams(), "forged"];
  const issuer = await serve(async (request, response) => {
    const url = new URL(request.url, issuer);
    const json = (status: number, body: object) =>
      response
        .writeHead(status, { "content-type": "application/json", "access-control-allow-origin": "*" })
        .end(JSON.stringify(body));
    if (url.pathname === "/authorize") {
      asked = url.searchParams;
      return response
        .writeHead(302, { location: `${asked.get("redirect_uri")}?code=c&state=${asked.get("state")}${suffix}` })
        .end();
    }
    if (url.pathname !== "/token")
      return json(200, { issuer, authorization_endpoint: `${issuer}/authorize`, token_endpoint: `${issuer}/token` });
    const verifier = new URLSearchParams(await text(request)).get("code_verifier");
    if (createHash("sha256").update(verifier).digest("base64url") !== asked.get("code_challenge"))
      return json(400, { error: "invalid_grant" });
    const claims = { iss: issuer, aud: "mq", sub: "ada", exp: Math.round(Date.now() / 1000) + 600 };
    const signed = [{ alg: "RS256" }, claims]
      .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"))
      .join(".");
    return json(200, {
      token_type: "Bearer",
      access_token: `${signed}.${sign("sha256", Buffer.from(signed), privateKey).toString("base64url")}`,
    });
  });
  const environment = {
    MQ__OIDC__ISSUER: issuer,
    MQ__OIDC__AUDIENCE: "mq",
    MQ__OIDC__KEYS: info.outputPath("keys.json"),
    MQ__OIDC__CONSOLE_CLIENT_ID: "console",
  };
  await cluster.start({ enforced: true, environment });
  await page.goto(`${cluster.url}#/access`);
  await press(page, "Use single sign-on");
  await expect(page.getByRole("alert")).toContainText("state");
  suffix = "";
  await press(page, "Use single sign-on");
  await expect(page.getByText("You are logged in as oidc:ada")).toBeVisible();
  expect([page.url(), asked.get("client_id")]).toEqual([`${cluster.url}#/access`, "console"]);
});
