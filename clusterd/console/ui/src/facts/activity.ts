import { bytes, plural, sentence } from "../lib/format";
import { maybeNumber, number, query, text, type RowOf } from "../server/query";

export type Session = RowOf<typeof sessions>;
/** Leaves out the console's own polling. Its sessions are brief, so no other can hide behind its name. */
export const sessions = query({
  title: "Sessions",
  everyMs: 2000,
  sql: `
    SELECT a.pid, s.node_id, a.usename, a.datname, a.application_name, a.client_addr,
      a.state, a.query, s.waiting_for,
      CASE a.state WHEN 'active' THEN floor(date_part('epoch', now() - a.query_start)) END AS seconds
    FROM pg_stat_activity a LEFT JOIN mz_internal.mz_session_activity s ON s.pid = a.pid
    WHERE a.application_name IS DISTINCT FROM 'console-watch'
      OR a.backend_start < now() - interval '15 s'
    ORDER BY a.pid`,
  columns: {
    pid: text,
    node_id: maybeNumber,
    usename: text,
    datname: text,
    application_name: text,
    client_addr: text,
    state: text,
    query: text,
    waiting_for: text,
    seconds: maybeNumber,
  },
});

export const waitOf = (pid: number) =>
  query({
    title: "What the statement waits for",
    everyMs: 500,
    params: [String(pid)],
    sql: "SELECT waiting_for FROM mz_internal.mz_session_activity WHERE pid = $1::int",
    columns: { waiting_for: text },
  });

export type Progress = RowOf<typeof progress>;
export const progress = query({
  title: "The progress of COPY and of loads",
  everyMs: 2000,
  sql: `
    SELECT pid, l.phase, coalesce(c.tuples_processed, l.rows_written) AS rows, c.bytes_processed, c.bytes_total
    FROM pg_stat_progress_copy c FULL JOIN mz_internal.mz_load_progress l USING (pid) ORDER BY pid`,
  columns: { pid: text, phase: text, rows: maybeNumber, bytes_processed: maybeNumber, bytes_total: maybeNumber },
});

const PHASES = new Map([
  ["merging", "merging them"],
  ["checking", "checking keys"],
  ["copying", "storing the copies of parts"],
]);

export function progressText({ phase, rows, bytes_processed, bytes_total }: Progress): string {
  const size = bytes_processed !== null && bytes(bytes_processed) + (bytes_total ? ` of ${bytes(bytes_total)}` : "");
  return sentence(
    [rows !== null && `${plural(rows, "row")} processed`, size, PHASES.get(phase)].filter(Boolean).join(", "),
  );
}

export const lockWaits = query({
  title: "Lock waits",
  everyMs: 2000,
  sql: "SELECT pid, blocked_by FROM mz_internal.mz_lock_waits ORDER BY 1, 2",
  columns: { pid: text, blocked_by: text },
});

export const statements = query({
  title: "Statements by fingerprint",
  everyMs: 3000,
  sql: `
    SELECT s.userid || '/' || s.queryid AS id, s.query, r.name AS role, s.calls, s.rows,
      s.total_exec_time, s.mean_exec_time, s.max_exec_time
    FROM pg_stat_statements s LEFT JOIN mz_roles r ON r.oid = s.userid
    ORDER BY s.total_exec_time DESC LIMIT 500`,
  columns: {
    id: text,
    query: text,
    role: text,
    calls: number,
    rows: number,
    total_exec_time: number,
    mean_exec_time: number,
    max_exec_time: number,
  },
});

/** Each read samples the tables of the advised views, so it is rare. */
export const viewAdvice = query({
  title: "Advised views",
  everyMs: 60000,
  sql: "SELECT userid || '/' || queryid AS id, advice, notices FROM mz_internal.mz_view_advice ORDER BY 1, 2",
  columns: { id: text, advice: text, notices: text },
});

export const events = query({
  title: "Events",
  everyMs: 2000,
  sql: `
    SELECT date_part('epoch', occurred_at) AS epoch, kind, message
    FROM mz_internal.mz_events ORDER BY occurred_at DESC, node_id LIMIT 1000`,
  columns: { epoch: number, kind: text, message: text },
});
