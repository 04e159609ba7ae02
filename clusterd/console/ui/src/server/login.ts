import { load, save } from "../lib/storage";
import { connection } from "./connection";
import type { SqlError } from "./protocol";

const ANSWER_MS_MAX = 15_000;

/** The tabs of a browser share the cookie, so they sign out together. */
const signOuts = new BroadcastChannel("sign-out");
signOuts.onmessage = () => leave();

let mayTryTrust = load("signedOut") !== true;
connection.status.subscribe(() => {
  if (connection.status.value.phase === "open") mayTryTrust = true;
});

async function post(path: string, body: object): Promise<SqlError | undefined> {
  try {
    const response = await fetch(path, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify(body),
      signal: AbortSignal.timeout(ANSWER_MS_MAX),
    });
    if (!response.ok)
      return { message: (await response.text()) || `The node has answered with status ${response.status}.` };
    return ((await response.json()) as { error?: SqlError }).error;
  } catch {
    return { message: "No node answers at this address." };
  }
}

export async function signIn(credentials: { user?: string; password?: string; database?: string }) {
  const error = await post("/console/login", credentials);
  if (!error) {
    save("signedOut", false);
    save("database", credentials.database ?? null);
    connection.reset("connecting");
  }
  return error;
}

/** Tries once without a password, which is enough where the rules trust the client. Resolves to whether it was. */
export async function signInByTrust(user?: string): Promise<boolean> {
  if (!mayTryTrust) return false;
  mayTryTrust = false;
  return !(await signIn({ user }));
}

export async function signOut() {
  const error = await post("/console/logout", {});
  if (!error) {
    save("signedOut", true);
    signOuts.postMessage(null);
    leave();
  }
  return error;
}

function leave() {
  mayTryTrust = false;
  connection.reset("unauthenticated");
}
