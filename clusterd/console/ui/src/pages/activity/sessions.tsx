import { useState } from "preact/hooks";
import { Badge, ErrorMessage, Loaded, type Tone } from "../../components/feedback";
import { Card } from "../../components/layout";
import { Table, Value, type TableColumn } from "../../components/table";
import * as activity from "../../facts/activity";
import { count, duration } from "../../lib/format";
import { execute } from "../../server/connection";
import type { SqlError } from "../../server/protocol";
import { useWatch } from "../../server/watch";

const IDENTITY: TableColumn<activity.Session>[] = [
  { title: "Session", value: ({ pid }) => pid },
  { title: "Node", value: ({ node_id }) => node_id },
  { title: "Role", value: ({ usename }) => usename },
];

function toneOf(state: string): Tone {
  if (state === "active") return "good";
  return state.includes("transaction") ? "warning" : "neutral";
}

export function Sessions() {
  const sessions = useWatch(activity.sessions);
  return (
    <>
      <Card title="Running statements">
        <Loaded watched={sessions}>
          <Running sessions={sessions.rows} />
        </Loaded>
      </Card>
      <Card title="Lock waits">
        <LockWaits sessions={sessions.rows} />
      </Card>
      <Card title="Sessions" note={count(sessions.rows.length)}>
        <Loaded watched={sessions}>
          <Table
            rows={sessions.rows}
            rowKey={({ pid }) => pid}
            empty="No client is connected."
            columns={[
              ...IDENTITY,
              { title: "Database", value: ({ datname }) => datname },
              { title: "Application", value: ({ application_name }) => application_name },
              { title: "Client", value: ({ client_addr }) => client_addr },
              {
                title: "State",
                value: ({ state }) => state,
                cell: ({ state }) => state && <Badge tone={toneOf(state)}>{state}</Badge>,
              },
              { title: "Last statement", wide: true, cell: ({ query }) => <Value value={query} /> },
            ]}
          />
        </Loaded>
      </Card>
    </>
  );
}

function Running({ sessions }: { sessions: activity.Session[] }) {
  const [error, setError] = useState<SqlError>();
  const progress = new Map(useWatch(activity.progress).rows.map((row) => [row.pid, activity.progressText(row)]));
  function cancel(pid: string) {
    // The button goes away with its statement, and would take the focus with it.
    document.querySelector("main")?.focus({ preventScroll: true });
    void execute("SELECT pg_cancel_backend($1::int)", [pid]).then(setError);
  }
  // The oldest first: short statements come and go below them, and move no button from under the pointer.
  const running = sessions
    .filter(({ state }) => state === "active")
    .sort((a, b) => (b.seconds ?? 0) - (a.seconds ?? 0));
  return (
    <>
      <ErrorMessage error={error} />
      <Table
        rows={running}
        rowKey={({ pid }) => pid}
        empty="No statement is running."
        columns={[
          ...IDENTITY,
          {
            title: "Statement",
            wide: true,
            cell: ({ pid, query, waiting_for }) => (
              <>
                <Value value={query} />
                {progress.has(pid) && <p class="muted">{progress.get(pid)}</p>}
                {waiting_for && <p class="warning tinted">Waiting for {waiting_for}.</p>}
              </>
            ),
          },
          { title: "Running for", value: ({ seconds }) => seconds, format: duration },
          {
            title: "Action",
            cell: ({ pid }) => (
              <button aria-label={`Cancel the statement of session ${pid}`} onClick={() => cancel(pid)}>
                Cancel
              </button>
            ),
          },
        ]}
      />
    </>
  );
}

function LockWaits({ sessions }: { sessions: activity.Session[] }) {
  const waits = useWatch(activity.lockWaits);
  const statementOf = (pid: string) => <Value value={sessions.find((session) => session.pid === pid)?.query ?? ""} />;
  return (
    <Loaded watched={waits}>
      <Table
        rows={waits.rows}
        empty="No session waits for a lock."
        columns={[
          { title: "Session", value: ({ pid }) => pid },
          { title: "Its statement", cell: ({ pid }) => statementOf(pid) },
          { title: "Waits for session", value: ({ blocked_by }) => blocked_by },
          { title: "Whose last statement is", cell: ({ blocked_by }) => statementOf(blocked_by) },
        ]}
      />
    </Loaded>
  );
}
