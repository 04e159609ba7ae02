import { useMemo } from "preact/hooks";
import { Badge, type Tone } from "../../components/feedback";
import { dependencies, hasDataflow, type CatalogObject } from "../../facts/catalog";
import {
  BEHIND_SECONDS,
  builds,
  connectors,
  errorOf,
  FAR_BEHIND_SECONDS,
  lags,
  NO_PROGRESS_HINT,
} from "../../facts/health";
import { duration } from "../../lib/format";
import type { SqlError } from "../../server/protocol";
import type { Query } from "../../server/query";
import { useWatch } from "../../server/watch";
import { withReaders } from "./neighbourhood";

export interface Status {
  tone: Tone;
  label: string;
  error?: SqlError;
}

export const NO_PROGRESS: Status = {
  tone: "bad",
  label: "no progress",
  error: { message: "It reports no progress.", hint: NO_PROGRESS_HINT },
};

/** Lag is measured against a view's tables, so it does not show that these are outdated. */
export const SOURCE_STOPPED: Status = {
  tone: "warning",
  label: "source stopped",
  error: { message: "A source that feeds it has stopped, so its rows may be outdated." },
};

/** Plain tables and views have no status: they cannot be behind. */
export type StatusOf = (object: CatalogObject) => Status | undefined;

function useById<R extends { id: string }>(query: Query<R>): Map<string, R> | undefined {
  const { rows, loading } = useWatch(query);
  return useMemo(() => (loading ? undefined : new Map(rows.map((row) => [row.id, row]))), [rows, loading]);
}

export function useStatuses(): StatusOf {
  const lagOf = useById(lags);
  const buildOf = useById(builds);
  const connectorOf = useById(connectors);
  const stopped = [...(connectorOf?.values() ?? [])].filter((connector) => connector.stopped).map(({ id }) => id);
  const edges = useWatch(stopped.length > 0 ? dependencies : undefined);
  const outdated = useMemo(() => new Set(withReaders(stopped, edges.rows)), [connectorOf, edges]);
  return (object) => {
    const connector = connectorOf?.get(object.id);
    const build = buildOf?.get(object.id);
    const lag = lagOf?.get(connector?.source_id || object.id)?.seconds ?? null;
    const error = connector && errorOf(connector);
    if (connector?.stopped) return { tone: "bad", label: connector.status, error };
    if (build) return { tone: "warning", label: build.percent < 100 ? `building, ${build.percent} %` : "building" };
    if (lag !== null && lag >= BEHIND_SECONDS) {
      return { tone: lag >= FAR_BEHIND_SECONDS ? "bad" : "warning", label: `${duration(lag)} behind`, error };
    }
    if (connector) return { tone: connector.status === "running" ? "good" : "neutral", label: connector.status, error };
    if (!hasDataflow(object)) return undefined;
    if (lag !== null) return outdated.has(object.id) ? SOURCE_STOPPED : { tone: "good", label: "current" };
    return buildOf && lagOf?.has(object.id) ? NO_PROGRESS : { tone: "neutral", label: "unknown" };
  };
}

export const statusBadge = (status: Status | undefined) => status && <Badge tone={status.tone}>{status.label}</Badge>;
