import { boolean, maybeNumber, number, query, text, type RowOf } from "../server/query";

export type Operator = RowOf<ReturnType<typeof operatorsOf>>;
export const operatorsOf = (id: string) =>
  query({
    title: "Operators",
    everyMs: 10_000,
    params: [id],
    sql: `
      SELECT operator_id AS id, parent_id, operator, warning
      FROM mz_internal.mz_dataflow_operators WHERE object_id = $1 ORDER BY 1`,
    columns: { id: number, parent_id: maybeNumber, operator: text, warning: text },
  });

export type Figures = RowOf<ReturnType<typeof figuresOf>>;
export const figuresOf = (id: string) =>
  query({
    title: "Rows, time and memory of the operators",
    everyMs: 2000,
    params: [id],
    sql: `
      SELECT replica_id, operator_id AS id, count(*) AS workers,
        sum(rows) AS rows, sum(arranged_rows) AS arranged,
        sum(busy_seconds) AS seconds, sum(bytes) AS bytes,
        max(busy_seconds) / nullif(avg(busy_seconds), 0) AS time_skew,
        max(bytes) / nullif(avg(bytes), 0) AS memory_skew
      FROM mz_internal.mz_dataflow_operator_statistics
      WHERE object_id = $1 GROUP BY 1, 2 ORDER BY 1, 2`,
    columns: {
      replica_id: text,
      id: number,
      workers: number,
      rows: maybeNumber,
      arranged: number,
      seconds: number,
      bytes: number,
      time_skew: maybeNumber,
      memory_skew: maybeNumber,
    },
  });

export const replicasOf = (id: string) =>
  query({
    title: "Progress of each replica",
    everyMs: 2000,
    params: [id],
    sql: `
      SELECT h.replica_id AS id, coalesce(r.name, 'leaving') AS name, r.node_id,
        h.hydrated, h.read_percent
      FROM mz_internal.mz_hydration_statuses h LEFT JOIN mz_cluster_replicas r ON r.id = h.replica_id
      WHERE h.object_id = $1 ORDER BY 1`,
    columns: { id: text, name: text, node_id: maybeNumber, hydrated: boolean, read_percent: number },
  });

export type Cause = RowOf<typeof causes>;
/** Asks every worker, so it is watched only while something is behind. */
export const causes = query({
  title: "The busiest operator of each view",
  everyMs: 10_000,
  sql: `
    SELECT DISTINCT ON (object_id) object_id AS id, operator, warning, seconds, bytes
    FROM (
      SELECT object_id, operator_id, sum(busy_seconds) AS seconds, sum(bytes) AS bytes
      FROM mz_internal.mz_dataflow_operator_statistics GROUP BY 1, 2, replica_id
    ) s JOIN mz_internal.mz_dataflow_operators USING (object_id, operator_id)
    ORDER BY object_id, seconds DESC`,
  columns: { id: text, operator: text, warning: text, seconds: number, bytes: number },
});
