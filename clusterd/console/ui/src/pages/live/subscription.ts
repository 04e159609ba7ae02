import { useEffect, useMemo, useState } from "preact/hooks";
import { count } from "../../lib/format";
import { rowOrder } from "../../lib/order";
import { compare, isNumeric, sum } from "../../lib/values";
import { connection } from "../../server/connection";
import {
  sizeError,
  UNAVAILABLE,
  type Answer,
  type Column,
  type ColumnOrder,
  type SqlError,
} from "../../server/protocol";
import { listStatement } from "../../server/watch";
import { Collection, ROWS_MAX, type Entry } from "./collection";
import { explained } from "./refusal";

const REDRAW_MS = 100;
const RETRY_MS = 3000;
const SAMPLE_MS = 500;
const SAMPLES_MAX = 1200;
/** Errors of a node rather than of the query, after which it is tried again. */
const TRANSIENT = [UNAVAILABLE, "57P01"];

/** With these clauses, the subscription that another page has begun earlier would have other rows. */
const DEPENDS_ON_START = /\b(as\s+of|up\s+to|snapshot)\b/i;

const TOO_LARGE = {
  message: `The result has more than ${count(ROWS_MAX)} rows or 16 MB, which is too much to watch here.`,
  hint: "Watch a query with WHERE, GROUP BY or LIMIT.",
};

export interface Snapshot {
  phase: "starting" | "live" | "complete" | "stopped";
  error?: SqlError;
  columns: Column[];
  entries: Entry[];
  log: Collection["log"];
  /** The number of rows and the sums of the numeric columns over time. */
  samples: { epoch: number; rows: number; sums: (number | null)[] }[];
}

const STARTING: Snapshot = { phase: "starting", columns: [], entries: [], log: [], samples: [] };

/** With a `stopReason` it ends, and keeps its last rows. */
export function useSubscription(sql: string, stopReason?: SqlError): Snapshot {
  const [snapshot, setSnapshot] = useState(STARTING);
  const error = useMemo(() => stopReason ?? sizeError(sql), [sql, stopReason]);
  useEffect(() => listStatement("The rows and their changes", sql), [sql]);
  useEffect(() => (error ? undefined : subscribe(sql, setSnapshot)), [sql, error]);
  return error ? { ...snapshot, phase: "stopped", error } : snapshot;
}

function subscribe(sql: string, publish: (snapshot: Snapshot) => void): () => void {
  let snapshot = STARTING;
  let collection = new Collection();
  let order: ColumnOrder[] = [];
  let redraw: number | undefined;
  let retry: number | undefined;
  const startStream = () => connection.stream({ type: "subscribe", sql, shared: !DEPENDS_ON_START.test(sql) }, receive);
  let stopStream = startStream();
  const sampler = setInterval(() => {
    if (snapshot.phase !== "live" || document.hidden || connection.status.value.phase !== "open") return;
    const sample = sampleOf(collection.entries(Date.now()), snapshot.columns);
    update({ samples: [...snapshot.samples, sample].slice(-SAMPLES_MAX) });
  }, SAMPLE_MS);

  function update(part: Partial<Snapshot>) {
    snapshot = { ...snapshot, ...part };
    redraw ??= window.setTimeout(() => {
      redraw = undefined;
      if (collection.ready)
        snapshot = {
          ...snapshot,
          entries: sorted(collection.entries(Date.now()), snapshot.columns, order),
          log: collection.log,
        };
      publish(snapshot);
    }, REDRAW_MS);
  }

  function receive(answer: Answer) {
    switch (answer.type) {
      case "start": {
        // After a reconnect, the old rows stay on the screen until the new ones are complete.
        const isSame = JSON.stringify(answer.columns) === JSON.stringify(snapshot.columns);
        collection = new Collection();
        order = answer.order;
        update({ ...(isSame ? snapshot : STARTING), phase: "starting", error: undefined, columns: answer.columns });
        break;
      }
      case "changes":
        collection.collect(answer.changes);
        break;
      case "progress":
      case "end":
        collection.apply(Date.now());
        update({ phase: answer.type === "end" ? "complete" : "live" });
        break;
      case "error":
        stopStream();
        if (TRANSIENT.includes(answer.error.code ?? "")) {
          retry = window.setTimeout(() => (stopStream = startStream()), RETRY_MS);
        }
        update({ phase: "stopped", error: explained(sql, answer.error) });
    }
    if (collection.isTooLarge) {
      stopStream();
      update({ phase: "stopped", error: TOO_LARGE });
    }
  }

  return () => {
    stopStream();
    clearInterval(sampler);
    clearTimeout(redraw);
    clearTimeout(retry);
  };
}

function sorted(entries: Entry[], columns: Column[], order: ColumnOrder[]): Entry[] {
  const compareRows = rowOrder(columns, order);
  return entries.sort((a, b) => compareRows(a.row, b.row) || compare(a.key, b.key));
}

function sampleOf(entries: Entry[], columns: Column[]) {
  const sums = columns.map((column, index) => {
    const total = isNumeric(column) ? sum(entries.map(({ row, copies }) => Number(row[index]) * copies)) : NaN;
    return Number.isFinite(total) ? total : null;
  });
  return { epoch: Date.now() / 1000, rows: sum(entries.map(({ copies }) => copies)), sums };
}
