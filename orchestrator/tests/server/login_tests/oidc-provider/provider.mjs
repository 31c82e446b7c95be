// A real OpenID provider for the login tests. Usage: node provider.mjs MODULES_DIR CERT KEY CLIENT_SECRET REDIRECT_URI
// It prints its issuer URL, and exits when standard input closes.
import { createSign, generateKeyPairSync } from "node:crypto";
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
};
const newKey = () => generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey;
const signingKey = newKey();
// POST /test sets the account that logs in next, and how its ID token is altered.
let plan = { account: "1" };

const server = createServer({ cert: readFileSync(cert), key: readFileSync(key) });
await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
const issuer = `https://127.0.0.1:${server.address().port}`;
const provider = new Provider(issuer, {
  clients: [{
    client_id: "remuda",
    client_secret: secret,
    redirect_uris: [redirectUri],
    grant_types: ["authorization_code", "urn:ietf:params:oauth:grant-type:device_code"],
  }],
  jwks: { keys: [signingKey.export({ format: "jwk" })] },
  cookies: { keys: ["only for tests"] },
  pkce: { required: () => true },
  claims: { profile: ["preferred_username"], groups: ["groups"] },
  features: { devInteractions: { enabled: false }, deviceFlow: { enabled: true } },
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, ...accounts[sub] }) }),
});

function altered(token) {
  const [header, payload] = token.split(".");
  const claims = { ...JSON.parse(Buffer.from(payload, "base64url")), ...plan.claims };
  const signed = `${header}.${Buffer.from(JSON.stringify(claims)).toString("base64url")}`;
  const signature = createSign("RSA-SHA256").update(signed).sign(plan.foreign_key ? newKey() : signingKey);
  return `${signed}.${signature.toString("base64url")}`;
}

provider.use(async (context, next) => {
  await next();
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
    response.end();
  } else if (request.url.startsWith("/interaction/")) {
    const { params } = await provider.interactionDetails(request, response);
    const grant = new provider.Grant({ accountId: plan.account, clientId: params.client_id });
    grant.addOIDCScope(params.scope);
    const approval = { login: { accountId: plan.account }, consent: { grantId: await grant.save() } };
    await provider.interactionFinished(request, response, plan.denies ? { error: "access_denied" } : approval);
  } else {
    serve(request, response);
  }
});
process.stdin.on("end", () => process.exit()).resume();
console.log(`issuer ${issuer}`);
