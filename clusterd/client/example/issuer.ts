// An OpenID Connect server in the place of an application's own. It asks for no password, so it is only for loopback.
import { generateKeyPairSync, randomUUID } from "node:crypto";
import type { IncomingMessage, ServerResponse } from "node:http";
import Provider, { type Configuration } from "oidc-provider";
import { APPLICATION, type Origins } from "./config";
import { serve } from "./serve";

const USERS = ["ann", "bob", "cleo"];
const DAY_SECONDS = 86_400;

export function startIssuer(origins: Origins, tokenSeconds = 300) {
  const provider = new Provider(origins.issuer, configuration(origins, tokenSeconds));
  const answer = provider.callback();
  return serve(origins.issuer, (request, response) => {
    // Without its session cookie the issuer always asks, so each tab of a browser can have another user.
    request.headers.cookie = request.headers.cookie?.replace(/\b_session[^;]*;? ?/g, "");
    const answered = request.url?.startsWith("/interaction/")
      ? signIn(provider, origins, request, response)
      : answer(request, response);
    answered.catch((error: unknown) => response.writeHead(400, { "content-type": "text/plain" }).end(String(error)));
  });
}

function configuration({ site, database }: Origins, tokenSeconds: number): Configuration {
  const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  return {
    jwks: { keys: [privateKey.export({ format: "jwk" })] },
    cookies: { keys: [randomUUID()] },
    clients: [
      {
        client_id: APPLICATION,
        redirect_uris: [`${site}/`],
        grant_types: ["authorization_code", "refresh_token"],
        token_endpoint_auth_method: "none",
      },
    ],
    clientBasedCORS: (_context, origin) => origin === site,
    findAccount: (_context, accountId) => ({ accountId, claims: () => ({ sub: accountId }) }),
    issueRefreshToken: () => true,
    expiresWithSession: () => false,
    // The default page loads a font from another server.
    renderError: (context, error) => void (context.body = error),
    features: {
      devInteractions: { enabled: false },
      rpInitiatedLogout: { enabled: false },
      // Only an access token for a resource server is a JWT.
      resourceIndicators: {
        defaultResource: () => database,
        useGrantedResource: () => true,
        getResourceServerInfo: () => ({ audience: APPLICATION, scope: "", accessTokenFormat: "jwt" }),
      },
    },
    ttl: {
      AccessToken: tokenSeconds,
      IdToken: tokenSeconds,
      RefreshToken: DAY_SECONDS,
      Grant: DAY_SECONDS,
      Interaction: DAY_SECONDS,
      Session: DAY_SECONDS,
    },
  };
}

async function signIn(provider: Provider, origins: Origins, request: IncomingMessage, response: ServerResponse) {
  const chosen = new URL(request.url ?? "", origins.issuer).searchParams.get("user");
  const accountId = USERS.find((user) => user === chosen);
  if (!accountId) {
    response.writeHead(200, { "content-type": "text/html" }).end(`<!doctype html>
      <title>Sign in</title><link rel="icon" href="data:,"><link rel="stylesheet" href="${origins.site}/style.css">
      <h1>Sign in as</h1>
      <form>${USERS.map((user) => `<button name="user" value="${user}">${user}</button>`).join("")}</form>`);
    return;
  }
  const grant = new provider.Grant({ accountId, clientId: APPLICATION });
  grant.addOIDCScope("openid");
  const consent = { grantId: await grant.save() };
  await provider.interactionFinished(request, response, { login: { accountId }, consent });
}
