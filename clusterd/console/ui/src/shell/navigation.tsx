import { useState } from "preact/hooks";
import { Badge, ErrorMessage } from "../components/feedback";
import { Icon } from "../components/icon";
import { databases } from "../facts/environment";
import { href } from "../lib/route";
import { useStore } from "../lib/store";
import { isDark, toggleTheme } from "../lib/theme";
import { isBusy, mayEndSession, session } from "../pages/sql/session";
import { signOut } from "../server/login";
import type { Hello, SqlError } from "../server/protocol";
import { useWatch } from "../server/watch";
import { switchDatabase } from "./address";
import { PAGES } from "./pages";

export function Brand() {
  return (
    <div class="brand">
      <img src="/console/icon.svg" alt="" width="26" height="26" />
      clusterd
    </div>
  );
}

export function Navigation({ page, hello, connected }: { page: string; hello: Hello; connected: boolean }) {
  const editor = useStore(session);
  return (
    <aside class="sidebar">
      <Brand />
      <DatabaseChoice current={hello.database} />
      <nav aria-label="Pages">
        {PAGES.map(({ path, title }) => (
          <a key={path} href={href(path)} aria-current={path === page ? "page" : undefined}>
            <Icon name={path} />
            {title}
            {path === "sql" && page !== "sql" && isBusy(editor) && (
              <Badge tone="warning">{editor.running ? "running" : "transaction"}</Badge>
            )}
          </a>
        ))}
      </nav>
      <Account user={hello.user} />
      <div class="about">
        <Badge tone={connected ? "good" : "warning"}>
          {connected ? `Connected to node ${hello.node}` : "Reconnecting"}
        </Badge>
        <small class="muted">
          {hello.version} ·{" "}
          <a href="/console/licenses.txt" target="_blank">
            Licences
          </a>
        </small>
      </div>
    </aside>
  );
}

function DatabaseChoice({ current }: { current: string }) {
  const names = new Set([...useWatch(databases).rows.map(({ name }) => name), current]);
  function choose(select: HTMLSelectElement) {
    if (!switchDatabase(select.value)) select.value = current;
  }
  return (
    <label class="database">
      <span>Database</span>
      <select aria-label="Database" value={current} onChange={(event) => choose(event.currentTarget)}>
        {[...names].map((name) => (
          <option key={name} value={name}>
            {name}
          </option>
        ))}
      </select>
    </label>
  );
}

function Account({ user }: { user: string }) {
  const [error, setError] = useState<SqlError>();
  const otherTheme = useStore(isDark) ? "Light theme" : "Dark theme";
  function leave() {
    if (mayEndSession()) void signOut().then(setError);
  }
  return (
    <>
      <div class="account">
        <span class="grow" title={`Signed in as ${user}`}>
          <small class="muted">Role</small> {user}
        </span>
        <button class="quiet" title={otherTheme} aria-label={otherTheme} onClick={toggleTheme}>
          <Icon name="theme" />
        </button>
        <button class="quiet" title="Sign out" aria-label="Sign out" onClick={leave}>
          <Icon name="leave" />
        </button>
      </div>
      <ErrorMessage error={error}>You are still signed in.</ErrorMessage>
    </>
  );
}
