import { useLayoutEffect, useState } from "preact/hooks";
import { CopyButton } from "../../components/code";
import { draftOf, Editor, focusEditor, SUBMIT_KEYS } from "../../components/editor";
import { Badge, Callout, Empty } from "../../components/feedback";
import { Icon } from "../../components/icon";
import { Card, Page, type PageProps } from "../../components/layout";
import { shortened } from "../../lib/format";
import { href, setParams } from "../../lib/route";
import { mayHoldSecret, offsetOf } from "../../lib/sql";
import { useStore } from "../../lib/store";
import { connection } from "../../server/connection";
import { clearHistory, historyOf, remember } from "./history";
import { Output } from "./output";
import { acknowledgeLoss, draft, mayRun, run, session } from "./session";

export function SqlPage({ params, hello: { user } }: PageProps) {
  const [history, setHistory] = useState(() => historyOf(user));
  const shared = params.get("sql");
  // Anyone can make up an address, so its SQL only fills the editor.
  useLayoutEffect(() => {
    if (shared === null) return;
    draft.set(draftOf(shared));
    // Once the text differs, the address would share something else than the page shows.
    return draft.subscribe(() => {
      if (draft.value.text !== shared && connection.status.value.phase === "open") setParams({ sql: undefined });
    });
  }, [shared]);

  function submit() {
    const { text, from, to } = draft.value;
    const sql = from < to ? text.slice(from, to) : text;
    if (!mayRun(session.value) || !sql.trim()) return;
    run(sql, from < to ? from : 0, text);
    remember(user, sql);
    setHistory(historyOf(user));
  }

  function clear() {
    clearHistory(user);
    setHistory([]);
  }

  return (
    <Page title="SQL" note="One session, as in psql: transactions and settings last from run to run.">
      <div class="split narrow-aside">
        <div class="stack">
          <Input onSubmit={submit} />
          <Output />
        </div>
        <Card
          title="History"
          actions={
            history.length > 0 && (
              <button class="quiet" onClick={clear}>
                Clear
              </button>
            )
          }
        >
          {history.length === 0 && (
            <Empty>What you run is kept in this browser, unless it may hold a password or a secret.</Empty>
          )}
          <ul class="list">
            {history.map((sql) => (
              <li key={sql}>
                <button onClick={() => draft.set(draftOf(sql))}>
                  <code>{shortened(sql, 110)}</code>
                </button>
              </li>
            ))}
          </ul>
        </Card>
      </div>
    </Page>
  );
}

const thenEdit = (action: () => void) => () => {
  action();
  focusEditor();
};

function Input({ onSubmit }: { onSubmit: () => void }) {
  const { text, from, to } = useStore(draft);
  const { running, transaction, script, error, loss } = useStore(session);
  const errorOffset =
    error?.position && script?.text === text ? script.offset + offsetOf(script.sql, error.position) : undefined;
  return (
    <>
      {loss && (
        <Callout tone="warning" role="alert">
          <strong>The editor's session has ended with its connection.</strong> {loss}
          <p>Nothing runs until you start a new session. There, each statement outside of BEGIN commits by itself.</p>
          <p>
            <button onClick={thenEdit(acknowledgeLoss)}>Start a new session</button>
          </p>
        </Callout>
      )}
      <div class="card">
        <Editor
          text={text}
          example="SELECT * FROM mz_nodes;"
          errorOffset={errorOffset}
          onChange={(changed) => draft.set(changed)}
          onSubmit={onSubmit}
        />
        <footer>
          <button class="primary" disabled={!mayRun(session.value)} onClick={onSubmit}>
            <Icon name="run" />
            {from < to ? "Run selection" : "Run"} <kbd>{SUBMIT_KEYS}</kbd>
          </button>
          {running && <button onClick={thenEdit(() => connection.cancel())}>Cancel</button>}
          {transaction === "open" && (
            <>
              <Badge tone="warning">In a transaction</Badge>
              <button disabled={running} onClick={thenEdit(() => run("COMMIT"))}>
                Commit
              </button>
            </>
          )}
          {transaction === "failed" && <Badge tone="bad">The transaction has failed</Badge>}
          {transaction !== "idle" && (
            <button disabled={running} onClick={thenEdit(() => run("ROLLBACK"))}>
              Roll back
            </button>
          )}
          <span class="grow" />
          {mayHoldSecret(text) ? (
            <small class="muted">May hold a secret: no link, no history.</small>
          ) : (
            <CopyButton
              label="Copy link"
              disabled={!text}
              text={() => new URL(href("sql", { sql: text }), location.href).href}
            />
          )}
        </footer>
      </div>
    </>
  );
}
