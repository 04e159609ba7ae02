import { boolean, maybeNumber, number, query, text, type RowOf } from "../server/query";
import type { CatalogObject } from "./catalog";

export type NodeStorage = RowOf<typeof nodeStorage>;
export const nodeStorage = query({
  title: "Parts and cache of each node",
  everyMs: 5000,
  sql: "SELECT * FROM mz_internal.mz_node_storage ORDER BY node_id",
  columns: {
    node_id: number,
    parts: number,
    part_bytes: number,
    damaged_parts: number,
    cache_bytes: number,
    cache_limit_bytes: number,
    cache_hits: number,
    disk_reads: number,
    remote_reads: number,
  },
});

export type UnderReplicated = RowOf<typeof underReplicated>;
export const underReplicated = query({
  title: "Parts that lack copies",
  everyMs: 5000,
  sql: `
    SELECT count(*) AS tables, sum(under_replicated_parts) AS parts, min(min_copies) AS min_copies
    FROM mz_internal.mz_table_storage WHERE under_replicated_parts > 0 HAVING count(*) > 0`,
  columns: { tables: number, parts: number, min_copies: number },
});

export const storageOf = ({ id }: CatalogObject) =>
  query({
    title: "Storage",
    everyMs: 3000,
    params: [id],
    sql: "SELECT * FROM mz_internal.mz_table_storage WHERE object_id = $1",
    columns: {
      tail_bytes: number,
      disk_bytes: number,
      trees: number,
      runs: number,
      parts: number,
      min_copies: maybeNumber,
      under_replicated_parts: number,
      pending_merge_bytes: number,
      pending_trees: number,
    },
  });

export const viewStorageOf = ({ id }: CatalogObject) =>
  query({
    title: "State",
    everyMs: 3000,
    params: [id],
    sql: "SELECT * FROM mz_internal.mz_view_storage WHERE object_id = $1 ORDER BY replica_id, node_id",
    columns: {
      replica_id: number,
      node_id: number,
      memory_bytes: number,
      disk_bytes: number,
      checkpoint_age_seconds: maybeNumber,
      resumed: boolean,
      rebuild_reason: text,
    },
  });
