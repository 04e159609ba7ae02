import { boolean, maybeNumber, number, query, text, type RowOf } from "../server/query";

export const databases = query({
  title: "Databases",
  everyMs: 10_000,
  sql: `
    SELECT name FROM mz_databases
    WHERE has_database_privilege(oid, 'CONNECT') ORDER BY name`,
  columns: { name: text },
});

export type Node = RowOf<typeof nodes>;
export const nodes = query({
  title: "Nodes",
  everyMs: 500,
  sql: `
    SELECT n.id, n.sql_addr, n.status, n.version, l.role, l.reachable,
      ceil(l.silent_seconds) AS silent_seconds
    FROM mz_nodes n JOIN mz_internal.mz_node_liveness l ON l.node_id = n.id
    ORDER BY n.id`,
  columns: {
    id: number,
    sql_addr: text,
    status: text,
    version: text,
    role: text,
    reachable: boolean,
    silent_seconds: maybeNumber,
  },
});

export type Zone = RowOf<typeof zones>;
export const zones = query({
  title: "Zones",
  everyMs: 10_000,
  sql: `
    SELECT zone, array_to_string(node_ids, ', ') AS nodes, survives_loss, at_risk, warning
    FROM mz_internal.mz_zones ORDER BY zone`,
  columns: { zone: text, nodes: text, survives_loss: boolean, at_risk: text, warning: text },
});

export const voters = query({
  title: "Whether this node has a majority",
  everyMs: 2000,
  sql: `
    SELECT count(*) AS total, count(*) FILTER (WHERE reachable) AS reached
    FROM mz_internal.mz_node_liveness WHERE role IN ('leader', 'voter')`,
  columns: { total: number, reached: number },
});

export type Cluster = RowOf<typeof clusters>;
export const clusters = query({
  title: "CLUSTERs and their leaders",
  everyMs: 3000,
  sql: `
    SELECT c.name, c.workers, l.node_id AS leader
    FROM mz_clusters c LEFT JOIN mz_internal.mz_cluster_leaders l ON l.cluster_id = c.id
    ORDER BY c.name`,
  columns: { name: text, workers: number, leader: maybeNumber },
});

export type Process = RowOf<typeof processes>;
export const processes = query({
  title: "Replicas",
  everyMs: 3000,
  sql: `
    SELECT cluster, replica, node, status, reason
    FROM mz_internal.mz_cluster_replica_processes ORDER BY cluster, replica, process`,
  columns: { cluster: text, replica: text, node: maybeNumber, status: text, reason: text },
});

export const roundTrips = query({
  title: "Round trips",
  everyMs: 10_000,
  sql: `
    SELECT node_id, peer_id, round_trip_seconds
    FROM mz_internal.mz_node_round_trips ORDER BY 1, 2`,
  columns: { node_id: number, peer_id: number, round_trip_seconds: maybeNumber },
});

export type SlowLink = RowOf<typeof slowLinks>;
export const slowLinks = query({
  title: "Slow links",
  everyMs: 10_000,
  sql: `
    SELECT DISTINCT ON (1, 2)
      least(node_id, peer_id) AS node_id, greatest(node_id, peer_id) AS peer_id, round_trip_seconds, remedy
    FROM mz_internal.mz_slow_links ORDER BY 1, 2, 3 DESC`,
  columns: { node_id: number, peer_id: number, round_trip_seconds: number, remedy: text },
});

export const writeShares = query({
  title: "Writes of each CLUSTER",
  everyMs: 3000,
  sql: `
    SELECT coalesce(cluster, '') AS cluster, requests_per_second, bytes_per_second, log_share, apply_busy, wait_ms, waiting
    FROM mz_internal.mz_cluster_write_statistics ORDER BY bytes_per_second DESC, 1`,
  columns: {
    cluster: text,
    requests_per_second: number,
    bytes_per_second: number,
    log_share: maybeNumber,
    apply_busy: number,
    wait_ms: maybeNumber,
    waiting: number,
  },
});

export type Sample = RowOf<typeof samples>;
export const samples = query({
  title: "The last hour",
  everyMs: 10_000,
  sql: `
    SELECT date_part('epoch', occurred_at) AS epoch, node_id,
      statements_per_second::real AS statements, errors_per_second::real AS errors,
      latency_p50_seconds::real AS p50, latency_p99_seconds::real AS p99,
      lag_seconds::real AS lag, cpu_cores::real AS cores,
      resident_bytes, memory_limit_bytes, disk_free_bytes
    FROM mz_internal.mz_metrics_history ORDER BY 1, 2`,
  columns: {
    epoch: number,
    node_id: number,
    statements: maybeNumber,
    errors: maybeNumber,
    p50: maybeNumber,
    p99: maybeNumber,
    lag: maybeNumber,
    cores: maybeNumber,
    resident_bytes: maybeNumber,
    memory_limit_bytes: maybeNumber,
    disk_free_bytes: maybeNumber,
  },
});
