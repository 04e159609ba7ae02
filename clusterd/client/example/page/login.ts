// The authorization code flow with PKCE. An application would use the library of its identity provider instead.
import { APPLICATION } from "../config";

const CLIENT = { client_id: APPLICATION, redirect_uri: `${location.origin}/` };

/** Returns nothing if the browser first has to visit the issuer. */
export async function signIn(issuer: string) {
  const code = new URLSearchParams(location.search).get("code");
  const verifier = sessionStorage.getItem("verifier");
  history.replaceState(null, "", "/");
  if (!code || !verifier) {
    await visit(issuer);
    return undefined;
  }
  let tokens = await requestTokens(issuer, { grant_type: "authorization_code", code, code_verifier: verifier });
  let renewal: Promise<typeof tokens> | undefined;
  async function token() {
    if (Date.now() < tokens.renewAtMs) return tokens.access_token;
    // A refresh token works only once, so concurrent callers share one request.
    renewal ??= requestTokens(issuer, { grant_type: "refresh_token", refresh_token: tokens.refresh_token });
    try {
      tokens = await renewal;
      return tokens.access_token;
    } finally {
      renewal = undefined;
    }
  }
  return { token };
}

async function visit(issuer: string) {
  const verifier = base64url(crypto.getRandomValues(new Uint8Array(32)));
  sessionStorage.setItem("verifier", verifier);
  const digest = await crypto.subtle.digest("SHA-256", new TextEncoder().encode(verifier));
  const params = new URLSearchParams({
    ...CLIENT,
    response_type: "code",
    scope: "openid",
    code_challenge: base64url(new Uint8Array(digest)),
    code_challenge_method: "S256",
  });
  location.replace(`${issuer}/auth?${params.toString()}`);
}

async function requestTokens(issuer: string, grant: Record<string, string>) {
  const body = new URLSearchParams({ ...CLIENT, ...grant });
  const response = await fetch(`${issuer}/token`, { method: "POST", body });
  if (!response.ok) throw new Error(`the issuer gives no token: ${await response.text()}`);
  const tokens = (await response.json()) as { access_token: string; refresh_token: string; expires_in: number };
  return { ...tokens, renewAtMs: Date.now() + (tokens.expires_in * 1000) / 2 };
}

function base64url(bytes: Uint8Array) {
  const base64 = btoa(String.fromCharCode(...bytes));
  return base64.replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
}
