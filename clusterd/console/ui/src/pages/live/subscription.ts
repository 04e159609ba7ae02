import type { Column, Entry } from "@clusterd/client";
import { isNumeric } from "@clusterd/client/order";
import { useEffect, useMemo, useState } from "preact/hooks";
import { sum } from "../../lib/values";
import { follow, type Update } from "../../server/live";
import { sizeError, type SqlError } from "../../server/protocol";
import { listStatement } from "../../server/watch";
import { RecentChanges, type MarkedEntry } from "./recent-changes";
import { explained } from "./refusal";

const REDRAW_MS = 100;
const SAMPLE_MS = 500;
const SAMPLES_MAX = 1200;

export interface Snapshot {
  phase: "starting" | Update["phase"];
  error?: SqlError;
  columns: readonly Column[];
  entries: MarkedEntry[];
  log: RecentChanges["log"];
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
  let recent: RecentChanges | undefined;
  let redraw: number | undefined;
  const stop = follow(sql, ({ phase, error, rows }) => {
    if (phase === "reconnecting" && snapshot.phase !== "live") return;
    if (rows?.columns === snapshot.columns) {
      recent?.record(rows, Date.now());
    } else if (rows) {
      // The subscription has started anew, so these rows are not changes.
      recent = new RecentChanges(rows);
      const isSame = JSON.stringify(rows.columns) === JSON.stringify(snapshot.columns);
      update({ columns: rows.columns, samples: isSame ? snapshot.samples : [] });
    }
    update({ phase, error: error && explained(sql, error) });
  });
  const sampler = setInterval(() => {
    if (snapshot.phase !== "live" || !recent) return;
    const sample = sampleOf(recent.entries(Date.now()), snapshot.columns);
    update({ samples: [...snapshot.samples, sample].slice(-SAMPLES_MAX) });
  }, SAMPLE_MS);

  function update(part: Partial<Snapshot>) {
    snapshot = { ...snapshot, ...part };
    redraw ??= window.setTimeout(() => {
      redraw = undefined;
      publish(recent ? { ...snapshot, entries: recent.entries(Date.now()), log: recent.log } : snapshot);
    }, REDRAW_MS);
  }

  return () => {
    stop();
    clearInterval(sampler);
    clearTimeout(redraw);
  };
}

function sampleOf(entries: Entry[], columns: readonly Column[]) {
  const sums = columns.map((column, index) => {
    const total = isNumeric(column) ? sum(entries.map(({ values, copies }) => Number(values[index]) * copies)) : NaN;
    return Number.isFinite(total) ? total : null;
  });
  return { epoch: Date.now() / 1000, rows: sum(entries.map(({ copies }) => copies)), sums };
}
