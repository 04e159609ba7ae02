import { boolean, maybeNumber, number, query, text, type RowOf } from "../server/query";

/** From this lag on, an object counts as behind. */
export const BEHIND_SECONDS = 2;
export const FAR_BEHIND_SECONDS = 30;

/** Why a view or index that is not being built has no lag. */
export const NO_PROGRESS_HINT = "It may have been stopped for lack of memory, or its CLUSTER does not answer.";

export const lags = query({
  title: "Lag",
  everyMs: 2000,
  sql: `
    SELECT object_id AS id, floor(lag_seconds) AS seconds
    FROM mz_internal.mz_object_lag ORDER BY 1`,
  columns: { id: text, seconds: maybeNumber },
});

export type Lagging = RowOf<typeof lagging>;
export const lagging = query({
  title: "Objects that are behind or report no progress",
  everyMs: 2000,
  sql: `
    SELECT object_id AS id, floor(lag_seconds) AS seconds
    FROM mz_internal.mz_object_lag
    WHERE lag_seconds >= ${BEHIND_SECONDS} OR lag_seconds IS NULL ORDER BY 2 DESC, 1`,
  columns: { id: text, seconds: maybeNumber },
});

export const buildProgress = (percent: number) =>
  percent < 100 ? `it has read ${percent} % of its tables` : "it has read its tables, and is computing";

export type Build = RowOf<typeof builds>;
export const builds = query({
  title: "Views and indexes that no replica has built yet",
  everyMs: 3000,
  sql: `
    SELECT object_id AS id, max(read_percent) AS percent
    FROM mz_internal.mz_hydration_statuses
    GROUP BY 1 HAVING NOT bool_or(hydrated) ORDER BY 1`,
  columns: { id: text, percent: number },
});

/** A role that may not see an error has no use for its hint either. */
export function errorOf({ error, hint }: Connector) {
  if (error === "<insufficient privilege>") return { message: "your role may not see its error" };
  return error ? { message: error, hint } : undefined;
}

const IS_STOPPED = "status IN ('stalled', 'paused', 'failed')";

export type Connector = RowOf<typeof connectors>;
export const connectors = query({
  title: "Status of sources and sinks",
  everyMs: 3000,
  sql: `
    SELECT id, source_id, status, error, hint,
      ${IS_STOPPED} AS stopped
    FROM (
      SELECT id, nullif(source_id, id) AS source_id, status, error, hint
      FROM mz_internal.mz_source_statuses
      UNION ALL
      SELECT id, NULL, status, error, hint FROM mz_internal.mz_sink_statuses
    ) c ORDER BY id`,
  columns: { id: text, source_id: text, status: text, error: text, hint: text, stopped: boolean },
});

export type Trouble = RowOf<typeof troubles>;
export const troubles = query({
  title: "Objects with problems, in each other database",
  everyMs: 5000,
  sql: `
    SELECT state, count(*) AS objects, bool_or(seconds >= ${FAR_BEHIND_SECONDS}) AS far
    FROM (
      SELECT seconds, CASE
          WHEN ${IS_STOPPED} THEN 'stopped'
          WHEN NOT built THEN 'being built'
          WHEN seconds >= ${BEHIND_SECONDS} THEN 'behind'
          WHEN seconds IS NULL AND status IS NULL THEN 'stopped'
        END AS state
      FROM (SELECT object_id AS id, lag_seconds AS seconds FROM mz_internal.mz_object_lag) l
        FULL JOIN (
          SELECT id, status FROM mz_internal.mz_source_statuses
          UNION ALL
          SELECT id, status FROM mz_internal.mz_sink_statuses
        ) c USING (id)
        LEFT JOIN (
          SELECT object_id AS id, bool_or(hydrated) AS built
          FROM mz_internal.mz_hydration_statuses GROUP BY 1
        ) h USING (id)
    ) o WHERE state IS NOT NULL GROUP BY 1 ORDER BY 1`,
  columns: { state: text, objects: number, far: boolean },
});
