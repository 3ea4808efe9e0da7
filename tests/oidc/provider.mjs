// An OpenID provider on loopback for tests: `node provider.mjs PACKAGES STATE`. `qb_tests::oidc::Provider` drives it.
//
// PACKAGES is the folder into which `.ci/setup oidc` installed oidc-provider.
// STATE is a folder for the port, the generated keys and the accounts, so that a restart changes nothing. If it holds
// cert.pem and key.pem, the provider speaks https. Once it listens, it writes its URL to STATE/issuer.
import { generateKeyPairSync, randomUUID, sign } from "node:crypto";
import { existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import * as http from "node:http";
import * as https from "node:https";
import { createRequire } from "node:module";
import { join, resolve } from "node:path";
import { text } from "node:stream/consumers";
import { pathToFileURL } from "node:url";

/** @typedef {import("node:crypto").JsonWebKey & {kid: string}} Key */
/**
 * @typedef {object} State
 * @property {number} port 0 until the first start has chosen one.
 * @property {Key[]} keys Private keys. All are published, and the first signs.
 * @property {Record<string, string[]>} accounts The groups of each account that may log in.
 * @property {Record<string, string[]>} redirects The redirect URIs of each client.
 * @property {number} life Seconds for which an ID token is valid.
 * @property {boolean} deviceNonce Whether tokens of the device flow have the nonce of the request.
 * @property {Play} [play] The product that it stands in for.
 */
/**
 * What a product's documentation and source say that it does differently. Neither product has run here.
 *
 * Authentik: every address is unverified. Each client is an application, with its discovery document and keys below its slug
 * and, unless `sharedIssuer`, with an issuer of its own. Only the origins of its redirect URIs may read them.
 * Okta's org server: the ID token has groups only for the scope `groups`, and only if no access token comes with it.
 *
 * @typedef {object} Play
 * @property {"authentik" | "okta"} product
 * @property {boolean} [sharedIssuer] Authentik's issuer mode "Same identifier is used for all providers".
 * @property {string} [portalSlug] The slug of the portal's application, if it is not the client's id.
 * @property {boolean} [portalKeyDiffers] Whether the portal's application publishes another key.
 */

const [packages, folder] = process.argv.slice(2);
if (!packages || !folder) throw new Error("usage: node provider.mjs PACKAGES STATE");
const library = createRequire(resolve(packages, "package.json")).resolve("oidc-provider");
const { Provider } = await import(pathToFileURL(library).href);

/** @returns {Key} A new RSA key. */
function newKey() {
  const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  return { ...privateKey.export({ format: "jwk" }), kid: randomUUID(), alg: "RS256", use: "sig" };
}

const file = (/** @type {string} */ name) => join(folder, name);

/** Replaces a file of STATE in one step, so that neither a reader nor a kill finds half of it. */
function save(/** @type {string} */ name, /** @type {string} */ content) {
  writeFileSync(file("new"), content, { mode: 0o600 });
  renameSync(file("new"), file(name));
}

/** @type {State} */
const state = existsSync(file("state.json"))
  ? JSON.parse(readFileSync(file("state.json"), "utf8"))
  : {
      port: 0,
      keys: [newKey()],
      accounts: { ana: ["ops"], vic: ["support"], dev: ["shop-devs"], nobody: [] },
      redirects: {
        // A native client may use any port of these.
        "qb-cli": ["http://127.0.0.1/callback/127.0.0.1"],
        "qb-portal": ["http://127.0.0.1/sso"],
      },
      life: 3600,
      deviceNonce: true,
    };

/** @returns {string} A whole page. The library's own pages load fonts from the internet. */
function page(/** @type {string} */ title, /** @type {string} */ body) {
  const head = `<meta charset="utf-8"><title>${title}</title><link rel="icon" href="data:,">`;
  return `<!doctype html><html lang="en"><head>${head}</head><body><main><h1>${title}</h1>${body}</main></body></html>`;
}

/** @returns {object | undefined} An account as the library wants it, unless it is unknown or disabled. */
function findAccount(/** @type {unknown} */ _context, /** @type {string} */ name) {
  if (!Object.hasOwn(state.accounts, name)) return undefined;
  const email = `${name}@example.com`;
  const verified = state.play?.product !== "authentik";
  const claims = { sub: name, email, email_verified: verified, preferred_username: name, groups: state.accounts[name] };
  return { accountId: name, claims: () => claims };
}

const ROUTES = {
  authentik: { authorization: "/application/o/authorize", token: "/application/o/token" },
  okta: { authorization: "/oauth2/v1/authorize", token: "/oauth2/v1/token", jwks: "/oauth2/v1/keys" },
};

/** Turns the library's answers into Authentik's. A middleware of Koa. */
async function asAuthentik(context, next) {
  const { sharedIssuer, portalSlug = "qb-portal", portalKeyDiffers } = state.play;
  const slugs = { "qb-cli": "qb-cli", "qb-portal": portalSlug };
  const home = (/** @type {string} */ client) => `/application/o/${slugs[client]}/`;
  const issuerOf = (/** @type {string} */ client) => issuer + (sharedIssuer ? "/" : home(client));
  const reissue = (/** @type {string} */ token) => {
    const claims = JSON.parse(Buffer.from(token.split(".")[1], "base64url").toString());
    return mint({ claims: { ...claims, iss: issuerOf(claims.aud) }, forged: false });
  };
  const client = Object.keys(slugs).find((id) => context.path.startsWith(home(id)));
  if (!client) {
    if (context.path.includes("/.well-known/")) return;
    await next();
    if (context.body?.id_token) context.body.id_token = reissue(context.body.id_token);
    const location = context.response.get("location");
    if (location) context.set("location", location.replace(/&iss=[^&]*/, "").replace(/(?<=id_token=)[^&]*/, reissue));
    return;
  }
  context.path = context.path.slice(home(client).length - 1);
  await next();
  if (!state.redirects[client].some((uri) => new URL(uri).origin === context.get("origin"))) {
    context.remove("access-control-allow-origin");
  }
  if (context.body?.issuer) {
    const own = { issuer: issuerOf(client), jwks_uri: `${issuer}${home(client)}jwks`, scopes_supported: ["openid", "email", "profile"] };
    const { authorization, token } = ROUTES.authentik;
    const endpoints = { authorization_endpoint: issuer + authorization, token_endpoint: issuer + token };
    context.body = { ...own, ...endpoints };
  } else if (context.body?.keys && client === "qb-portal" && portalKeyDiffers) {
    const { kty, n, e, kid } = newKey();
    context.body = { keys: [{ kty, n, e, kid }] };
  }
}

/** Saves the state, and returns a provider that follows it. Sessions and codes outlast this: the library stores them globally. */
function configure() {
  save("state.json", JSON.stringify(state));
  const client = (/** @type {string} */ id) => ({
    client_id: id,
    token_endpoint_auth_method: "none",
    redirect_uris: state.redirects[id],
  });
  const show = (/** @type {string} */ title, /** @type {string} */ more) => (/** @type {{body: string}} */ context, form = "") => {
    context.body = page(title, form + more);
  };
  const product = state.play?.product;
  const isOkta = product === "okta";
  const made = new Provider(issuer, {
    routes: ROUTES[product] ?? {},
    clients: [
      {
        ...client("qb-cli"),
        application_type: "native",
        grant_types: ["authorization_code", "urn:ietf:params:oauth:grant-type:device_code", ...(isOkta ? ["implicit"] : [])],
        response_types: isOkta ? ["code", "id_token"] : ["code"],
      },
      { ...client("qb-portal"), grant_types: ["authorization_code", "implicit"], response_types: ["code", "id_token"] },
    ],
    jwks: { keys: state.keys },
    cookies: { keys: [issuer] },
    findAccount,
    // Except at Okta, every ID token has all claims, whichever scopes were asked for.
    claims: isOkta
      ? { openid: ["sub", "email", "preferred_username"], email: ["email_verified"], profile: [], groups: ["groups"] }
      : { openid: ["sub", "email", "email_verified", "preferred_username", "groups"], email: [], profile: [], groups: [] },
    conformIdTokenClaims: isOkta,
    clientBasedCORS: (_context, origin, asking) => asking.redirectUris.some((uri) => new URL(uri).origin === origin),
    ttl: { IdToken: state.life, AccessToken: 600, DeviceCode: 600, Grant: 3600, Interaction: 600, Session: 3600 },
    renderError(context, { error, error_description }) {
      context.type = "text";
      context.body = `${error}: ${error_description}`;
    },
    features: {
      devInteractions: { enabled: false },
      rpInitiatedLogout: { enabled: false },
      deviceFlow: {
        enabled: true,
        userCodeInputSource: show("Enter the code", '<button form="op.deviceInputForm">Continue</button>'),
        userCodeConfirmSource: show("Confirm the device", '<button form="op.deviceConfirmForm">Continue</button>'),
        async successSource(context) {
          // RFC 8628 has no nonce, and the library drops it. Some providers copy it into the token.
          const code = context.oidc.deviceCode;
          if (state.deviceNonce) await Object.assign(code, { nonce: code.params.nonce }).save();
          context.body = page("Device signed in", "");
        },
      },
    },
  });
  // Portals of tests have no certificate, which the implicit flow asks for.
  const schema = made.Client.Schema.prototype;
  const invalidate = schema.invalidate;
  schema.invalidate = function (/** @type {string} */ message, /** @type {string | undefined} */ code) {
    if (!code?.startsWith("implicit-")) invalidate.call(this, message);
  };
  if (product === "authentik") made.use(asAuthentik);
  made.on("server_error", (/** @type {unknown} */ _context, /** @type {Error} */ error) => console.error(error));
  return made;
}

/** Shows the login form, or takes its answer. There are no passwords, and consent comes with the login. */
async function logIn(/** @type {http.IncomingMessage} */ request, /** @type {http.ServerResponse} */ response) {
  const { params, uid } = await provider.interactionDetails(request, response);
  if (request.method === "GET") {
    const fields = '<label>Account <input name="login" autofocus></label> <button type="submit">Sign in</button>';
    response.setHeader("content-type", "text/html");
    response.end(page("Test provider", `<form method="post" action="/interaction/${uid}">${fields}</form>`));
    return;
  }
  const accountId = new URLSearchParams(await text(request)).get("login") ?? "";
  if (!findAccount(null, accountId)) {
    const refusal = { error: "access_denied", error_description: "This account is unknown or disabled." };
    await provider.interactionFinished(request, response, refusal);
    return;
  }
  const grant = new provider.Grant({ accountId, clientId: params.client_id });
  grant.addOIDCScope(params.scope);
  await provider.interactionFinished(request, response, { login: { accountId }, consent: { grantId: await grant.save() } });
}

/** @returns {string} A token with exactly these claims. A forged one names the provider's key, but another key signed it. */
function mint(/** @type {{claims: object, forged: boolean}} */ { claims, forged }) {
  const parts = [{ alg: "RS256", typ: "JWT", kid: state.keys[0].kid }, claims];
  const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  const signature = sign("sha256", Buffer.from(signed), { key: forged ? newKey() : state.keys[0], format: "jwk" });
  return `${signed}.${signature.toString("base64url")}`;
}

/** What `POST /control/NAME` changes, by the JSON of its body. */
const changes = {
  rotate: () => state.keys.unshift(newKey()),
  "drop-old-keys": () => state.keys.splice(1),
  redirect: ({ client, uri }) => state.redirects[client].push(uri),
  account: ({ name, groups }) => Object.assign(state.accounts, { [name]: groups }),
  disable: ({ name }) => delete state.accounts[name],
  set: (fields) => Object.assign(state, fields),
};

/** Answers one request: the test's own, the login form, or the library's. */
async function serve(/** @type {http.IncomingMessage} */ request, /** @type {http.ServerResponse} */ response) {
  const [, area, name] = (request.url ?? "").split("/");
  if (area === "interaction") return logIn(request, response);
  if (area !== "control") return provider.callback()(request, response);
  const body = JSON.parse(await text(request));
  if (name === "mint") return response.end(mint(body));
  changes[name](body);
  provider = configure();
  return response.end();
}

const secure = existsSync(file("cert.pem"));
const server = secure
  ? https.createServer({ cert: readFileSync(file("cert.pem")), key: readFileSync(file("key.pem")) })
  : http.createServer();
await new Promise((listening) => server.listen(state.port, "127.0.0.1", () => listening(null)));
state.port = /** @type {import("node:net").AddressInfo} */ (server.address()).port;
const issuer = `${secure ? "https" : "http"}://127.0.0.1:${state.port}`;
let provider = configure();
server.on("request", (request, response) =>
  serve(request, response).catch((error) => {
    response.statusCode = 500;
    response.end(String(error));
  }),
);
save("issuer", issuer);
