import { isNumeric, orderOf } from "@clusterd/client/order";
import { useEffect, useMemo, useState } from "preact/hooks";
import { Callout, Empty, ErrorMessage } from "../../components/feedback";
import { Card } from "../../components/layout";
import { Table, Value, type TableColumn } from "../../components/table";
import { waitOf } from "../../facts/activity";
import { saveCsv } from "../../lib/csv";
import { duration, plural } from "../../lib/format";
import { href } from "../../lib/route";
import { isSubscribe } from "../../lib/sql";
import { useStore } from "../../lib/store";
import type { Column, Result, Row } from "../../server/protocol";
import { useWatch } from "../../server/watch";
import { session } from "./session";

export function Output() {
  const { script, outputs, omitted, error, running, pid, transactional } = useStore(session);
  if (!script)
    return <Empty>Results appear here. Statements run one after the other, and stop at the first error.</Empty>;
  return (
    <section class="stack" aria-label="Results" aria-busy={running}>
      {running && <Progress pid={pid} />}
      <ErrorMessage error={error}>
        {outputs.some(({ type }) => type === "result") && (
          <p>
            {transactional
              ? "The results before it follow, but only what was committed has taken effect."
              : "The statements before it have run; their results follow."}
          </p>
        )}
        {isSubscribe(script.sql) && (
          <p>
            <a href={href("live", { sql: script.sql })}>Open it in Live</a>
          </p>
        )}
      </ErrorMessage>
      {omitted > 0 && <p class="muted">{plural(omitted, "earlier result")} left out.</p>}
      {outputs.map((output, index) =>
        output.type === "notice" ? (
          <ErrorMessage
            key={omitted + index}
            error={output}
            tone={output.severity === "WARNING" ? "warning" : "neutral"}
          />
        ) : (
          <StatementResult key={omitted + index} {...output} />
        ),
      )}
    </section>
  );
}

function Progress({ pid }: { pid?: number }) {
  const [slow, setSlow] = useState(false);
  useEffect(() => {
    const timer = setTimeout(() => setSlow(true), 500);
    return () => clearTimeout(timer);
  }, []);
  const waitingFor = useWatch(slow && pid ? waitOf(pid) : undefined).rows[0]?.waiting_for;
  if (waitingFor)
    return (
      <Callout tone="warning" role="status">
        Waiting for {waitingFor}.
      </Callout>
    );
  return (
    <Callout tone="neutral" role="status">
      {slow ? "The statement is still running. Cancel ends it." : "Running…"}
    </Callout>
  );
}

function tableColumn(column: Column, index: number): TableColumn<Row> {
  return {
    title: column.name,
    note: column.type,
    numeric: isNumeric(column),
    comparator: orderOf(column),
    value: (row) => row[index],
    cell: (row) => <Value value={row[index]} />,
  };
}

function StatementResult({ tag, columns, rows = [], truncated, cut, ms = 0 }: Result) {
  const shown = useMemo(() => columns?.map(tableColumn) ?? [], [columns]);
  const took = duration(ms / 1000);
  if (!columns)
    return (
      <Callout tone="good">
        <code>{tag}</code> <span class="muted">{took}</span>
      </Callout>
    );
  return (
    <Card title={plural(rows.length, "row")} note={took}>
      {truncated && (
        <Callout tone="warning">
          The result is larger: only its first {plural(rows.length, "row")} are shown, sorted and saved. Narrow the
          query, or use psql.
        </Callout>
      )}
      {cut && (
        <Callout tone="warning">
          Values over 16 kB are cut short, also in a saved file. Use psql to read them whole.
        </Callout>
      )}
      <Table
        columns={shown}
        rows={rows}
        footer={(sorted) => <button onClick={() => saveCsv(columns, sorted)}>Save as CSV</button>}
      />
    </Card>
  );
}
