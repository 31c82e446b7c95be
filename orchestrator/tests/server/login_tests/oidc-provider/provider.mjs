// A real OpenID provider for the login tests. Usage: node provider.mjs MODULES_DIR CERT KEY CLIENT_SECRET REDIRECT_URI
// It prints its issuer URL, and exits when standard input closes.
import { createHash, createSign, generateKeyPairSync } from "node:crypto";
import { readFileSync } from "node:fs";
import { createServer } from "node:https";
import { createRequire } from "node:module";
import { pathToFileURL } from "node:url";

const [modules, cert, key, secret, redirectUri] = process.argv.slice(2);
const entry = createRequire(`${modules}/`).resolve("oidc-provider");
const { default: Provider } = await import(pathToFileURL(entry));

const accounts = {
  1: { preferred_username: "ann", groups: ["dev", "Other Group"] },
  2: { preferred_username: "root", groups: ["platform"] },
  3: { preferred_username: "stranger", groups: [] },
  4: { preferred_username: "ann", groups: ["dev"] },
  5: {},
};
const newKey = () => generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey;
const signingKey = newKey();
// POST /test sets the account that logs in next, how its ID token is altered, and which provider is imitated.
let plan = { account: "1" };
const refreshTokens = [];

const server = createServer({ cert: readFileSync(cert), key: readFileSync(key) });
await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
const issuer = `https://127.0.0.1:${server.address().port}`;
const grant_types = ["authorization_code", "refresh_token", "urn:ietf:params:oauth:grant-type:device_code"];
const provider = new Provider(issuer, {
  clients: [
    { client_id: "remuda", client_secret: secret },
    { client_id: "device", client_secret: `device-${secret}` },
    { client_id: "public", token_endpoint_auth_method: "none" },
  ].map((client) => ({ ...client, redirect_uris: [redirectUri], grant_types })),
  jwks: { keys: [signingKey.export({ format: "jwk" })] },
  cookies: { keys: ["only for tests"] },
  pkce: { required: () => true },
  claims: { profile: ["preferred_username"], groups: ["groups"] },
  features: { devInteractions: { enabled: false }, deviceFlow: { enabled: true } },
  rotateRefreshToken: true,
  findAccount: (_, sub) =>
    plan.disabled === sub ? undefined : { accountId: sub, claims: () => ({ sub, ...accounts[sub], ...plan.profile }) },
});

function altered(token) {
  const [header, payload] = token.split(".");
  const claims = { ...JSON.parse(Buffer.from(payload, "base64url")), ...plan.claims };
  const signed = `${header}.${Buffer.from(JSON.stringify(claims)).toString("base64url")}`;
  const signature = createSign("RSA-SHA256").update(signed).sign(plan.foreign_key ? newKey() : signingKey);
  return `${signed}.${signature.toString("base64url")}`;
}

// Keycloak can require PKCE in the device flow, which oidc-provider ignores there.
const challenges = new Map();
function requireDevicePkce(context) {
  const form = context.oidc?.body ?? {};
  if (form.code_challenge_method === "S256") challenges.set(context.body?.device_code, form.code_challenge);
  const challenge = createHash("sha256").update(form.code_verifier ?? "").digest("base64url");
  if (form.device_code && challenges.get(form.device_code) !== challenge) {
    Object.assign(context, { status: 400, body: { error: "invalid_grant", error_description: "PKCE failed" } });
  }
}

provider.use(async (context, next) => {
  if (plan.fails?.path === context.path) {
    return Object.assign(context, { status: plan.fails.status, body: plan.fails.body });
  }
  await next();
  requireDevicePkce(context);
  if (context.body?.refresh_token) refreshTokens.push(context.body.refresh_token);
  if (context.oidc?.route === "discovery") Object.assign(context.body, plan.metadata);
  if (plan.claims && context.body?.id_token) {
    context.body.id_token = altered(context.body.id_token);
  }
});

const serve = provider.callback();
server.on("request", async (request, response) => {
  if (request.url === "/test") {
    const chunks = [];
    for await (const chunk of request) chunks.push(chunk);
    plan = JSON.parse(Buffer.concat(chunks));
    response.end(JSON.stringify(refreshTokens));
  } else if (request.url.startsWith("/interaction/")) {
    const { params } = await provider.interactionDetails(request, response);
    const grant = new provider.Grant({ accountId: plan.account, clientId: params.client_id });
    grant.addOIDCScope(params.scope);
    const approval = { login: { accountId: plan.account }, consent: { grantId: await grant.save() } };
    const denial = { error: "access_denied", error_description: "<b>Not</b> assigned" };
    await provider.interactionFinished(request, response, plan.denies ? denial : approval);
  } else {
    serve(request, response);
  }
});
process.stdin.on("end", () => process.exit()).resume();
console.log(`issuer ${issuer}`);
