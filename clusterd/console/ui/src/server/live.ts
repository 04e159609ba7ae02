// Follows the rows of a SUBSCRIBE statement: through the client of /live, or if it has options through the main socket.
import { connect, ResultTooLargeError, type Result } from "@clusterd/client";
import { RowSet } from "@clusterd/client/row-set";
import { count } from "../lib/format";
import { mayHaveOptions } from "../lib/sql";
import { connection } from "./connection";
import { UNAVAILABLE, type Answer, type SqlError } from "./protocol";

const RESULT_LIMIT = { rows: 10_000, characters: 16 * 2 ** 20 };
const TOO_LARGE = {
  message: `The result has more than ${count(RESULT_LIMIT.rows)} rows or 16 MB, which is too much to watch here.`,
  hint: "Watch a query with WHERE, GROUP BY or LIMIT.",
};
/** A socket refuses such a query, while SUBSCRIBE gives it a dataflow. */
const TOO_COSTLY = "54000";
const RETRY_MS = 3000;
/** Errors of a node rather than of the statement, after which it is tried again. */
const TRANSIENT = [UNAVAILABLE, "57P01"];

export type Rows = Pick<Result, "columns" | "order" | "entries" | "changes">;

export interface Update {
  phase: "live" | "reconnecting" | "complete" | "stopped";
  error?: SqlError;
  /** Without them, the earlier rows stay. */
  rows?: Rows;
}

type Listener = (update: Update) => void;

/** Returns the function that stops it. A hidden tab follows nothing. */
export function follow(sql: string, listener: Listener): () => void {
  const start = () => (mayHaveOptions(sql) ? followStatement : followQuery)(sql, listener);
  let stop = document.hidden ? undefined : start();
  function reconcile() {
    stop?.();
    stop = document.hidden ? undefined : start();
    listener({ phase: "reconnecting" });
  }
  document.addEventListener("visibilitychange", reconcile);
  return () => {
    document.removeEventListener("visibilitychange", reconcile);
    stop?.();
  };
}

function followQuery(sql: string, listener: Listener): () => void {
  const database = connection.status.value.hello?.database;
  const client = connect({ url: "/console/live", database, resultLimit: RESULT_LIMIT });
  let stop = () => client.close();
  client.subscribe(sql).listen((result) => {
    if (result.error?.code === TOO_COSTLY && !(result.error instanceof ResultTooLargeError)) {
      stop();
      stop = followStatement(sql, listener);
      return;
    }
    const error = result.error instanceof ResultTooLargeError ? TOO_LARGE : result.error;
    if (result.status === "live") listener({ phase: "live", rows: result });
    else listener(result.status === "stale" ? { phase: "reconnecting" } : { phase: "stopped", error });
  });
  return () => stop();
}

function followStatement(sql: string, listener: Listener): () => void {
  let rows = new RowSet([], []);
  let retry: number | undefined;
  const startStream = () => connection.stream({ type: "subscribe", sql }, receive);
  let stopStream = startStream();
  const stopWatching = connection.status.subscribe(() => listener({ phase: "reconnecting" }));

  function receive(answer: Answer) {
    switch (answer.type) {
      case "start":
        rows = new RowSet(answer.columns, answer.order);
        break;
      case "changes":
        rows.collect(answer.changes);
        break;
      case "progress":
      case "end":
        listener({
          phase: answer.type === "end" ? "complete" : "live",
          rows: { changes: rows.apply(), columns: rows.columns, order: rows.order, entries: rows.entries },
        });
        break;
      case "error":
        fail(answer.error);
    }
    if (rows.exceeds(RESULT_LIMIT)) fail(TOO_LARGE);
  }

  function fail(error: SqlError) {
    stopStream();
    if (TRANSIENT.includes(error.code ?? "")) retry = window.setTimeout(() => (stopStream = startStream()), RETRY_MS);
    listener({ phase: "stopped", error });
  }

  return () => {
    stopStream();
    stopWatching();
    clearTimeout(retry);
  };
}
