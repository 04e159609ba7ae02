import { useEffect, useRef, useState } from "preact/hooks";
import { Callout, ErrorMessage } from "../components/feedback";
import { route, setParams } from "../lib/route";
import { signIn, signInByTrust } from "../server/login";
import type { Hello, SqlError } from "../server/protocol";
import { Brand } from "./navigation";

const DEFAULT_NAME = "clusterd";

/** `previous` is the session that has ended, if any. */
export function SignIn({ previous }: { previous?: Hello }) {
  const [needsForm, setNeedsForm] = useState(false);
  useEffect(() => {
    document.title = "Sign in · clusterd";
    void signInByTrust(previous?.user).then((trusted) => setNeedsForm(!trusted));
  }, []);
  return (
    <main class="entrance">
      <Brand />
      {needsForm ? <Form previous={previous} /> : <p class="muted">Connecting…</p>}
    </main>
  );
}

function Form({ previous }: { previous?: Hello }) {
  const [user, setUser] = useState(previous?.user ?? DEFAULT_NAME);
  const [password, setPassword] = useState("");
  const [database, setDatabase] = useState(route.value.params.get("db") ?? previous?.database ?? DEFAULT_NAME);
  const [error, setError] = useState<SqlError>();
  const [pending, setPending] = useState(false);
  const first = useRef<HTMLInputElement>(null);
  useEffect(() => {
    if (document.activeElement === document.body) first.current?.focus();
  }, []);

  async function submit(event: Event) {
    event.preventDefault();
    setPending(true);
    const refusal = await signIn({ user, password: password || undefined, database });
    setPending(false);
    setError(refusal);
    if (!refusal) setParams({ db: database });
  }

  return (
    <form class="card" onSubmit={(event) => void submit(event)}>
      <div>
        <h1>Sign in</h1>
        <p class="muted">With the same role and password as in psql.</p>
      </div>
      {previous && !error && (
        <Callout tone="warning" role="alert">
          Your session has ended. Sign in to go on where you were.
        </Callout>
      )}
      <ErrorMessage error={error} />
      <label>
        Role
        <input
          ref={first}
          required
          autocomplete="username"
          autocapitalize="off"
          value={user}
          onInput={(event) => setUser(event.currentTarget.value)}
        />
      </label>
      <label>
        Password
        <input
          type="password"
          autocomplete="current-password"
          value={password}
          onInput={(event) => setPassword(event.currentTarget.value)}
        />
      </label>
      <label>
        Database
        <input
          required
          autocapitalize="off"
          value={database}
          onInput={(event) => setDatabase(event.currentTarget.value)}
        />
      </label>
      <button class="primary" disabled={pending}>
        Sign in
      </button>
    </form>
  );
}
