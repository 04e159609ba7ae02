import { qualified, type Name } from "../lib/sql";
import { boolean, number, query, text, type RowOf } from "../server/query";

export const TYPES = ["table", "view", "materialized view", "index", "source", "sink"];

export const hasDataflow = ({ type }: CatalogObject) => type === "materialized view" || type === "index";

export type CatalogObject = RowOf<typeof objects>;
/** The keys of tables are indexes without a CLUSTER; they show in their table's SQL. */
export const objects = query({
  title: "Objects",
  everyMs: 3000,
  sql: `
    SELECT o.id, o.oid, s.name AS schema, o.name, replace(o.type, '-', ' ') AS type,
      r.name AS owner, c.name AS cluster
    FROM mz_objects o JOIN mz_schemas s ON s.id = o.schema_id
      LEFT JOIN mz_roles r ON r.id = o.owner_id
      LEFT JOIN mz_clusters c ON c.id = o.cluster_id
    WHERE o.id LIKE 'u%' AND s.name NOT LIKE 'pg\\_temp%'
      AND (o.type IN ('table', 'view', 'source', 'sink') OR o.cluster_id IS NOT NULL)
    ORDER BY s.name, o.name`,
  columns: { id: text, oid: text, schema: text, name: text, type: text, owner: text, cluster: text },
});

export const idOf = ({ schema, name }: Name) =>
  query({
    title: "Which object has this name",
    everyMs: 5000,
    params: [schema, name],
    sql: `
      SELECT r.id FROM mz_relations r JOIN mz_schemas s ON s.id = r.schema_id
      WHERE s.name = $1 AND r.name = $2`,
    columns: { id: text },
  });

export const sizes = query({
  title: "Sizes",
  everyMs: 10_000,
  sql: "SELECT oid, bytes FROM mz_internal.mz_relation_sizes ORDER BY oid",
  columns: { oid: text, bytes: number },
});

export type Dependency = RowOf<typeof dependencies>;
export const dependencies = query({
  title: "What feeds what",
  everyMs: 5000,
  sql: `
    SELECT referenced_object_id AS input, object_id AS reader
    FROM mz_internal.mz_object_dependencies
    UNION
    SELECT source_id, id FROM mz_internal.mz_source_statuses WHERE source_id <> id
    ORDER BY 1, 2`,
  columns: { input: text, reader: text },
});

export type ColumnName = RowOf<typeof columnNames>;
export const columnNames = query({
  title: "Names for completion",
  everyMs: 5000,
  sql: `
    SELECT s.name AS schema, r.name AS relation, c.name, c.type
    FROM mz_relations r JOIN mz_schemas s ON s.id = r.schema_id JOIN mz_columns c ON c.id = r.id
    ORDER BY r.oid, c.position`,
  columns: { schema: text, relation: text, name: text, type: text },
});

export const columnsOf = ({ id }: CatalogObject) =>
  query({
    title: "Columns",
    everyMs: 5000,
    params: [id],
    sql: `
      SELECT c.name, format_type(c.type_oid, c.type_mod) AS type, c.nullable, c."default", m.comment
      FROM mz_columns c
        LEFT JOIN mz_internal.mz_comments m ON m.id = c.id AND m.object_sub_id = c.position
      WHERE c.id = $1 ORDER BY c.position`,
    columns: { name: text, type: text, nullable: boolean, default: text, comment: text },
  });

export const commentOn = ({ id }: CatalogObject) =>
  query({
    title: "Comment",
    everyMs: 10_000,
    params: [id],
    sql: "SELECT comment FROM mz_internal.mz_comments WHERE id = $1 AND object_sub_id IS NULL",
    columns: { comment: text },
  });

/** Privileges on columns read as in GRANT: `SELECT (a, b)`. Several grantors may have given the same one. */
export const privilegesOn = ({ oid }: CatalogObject) =>
  query({
    title: "Privileges",
    everyMs: 5000,
    params: [oid],
    sql: `
      WITH grants AS (
        SELECT a.grantee, a.privilege_type AS privilege
        FROM pg_class c CROSS JOIN aclexplode(coalesce(c.relacl, acldefault('r', c.relowner))) a
        WHERE c.oid = $1::oid AND c.relkind <> 'i'
        UNION
        SELECT grantee, format('%s (%s)', privilege_type, string_agg(quote_ident(attname), ', ' ORDER BY attnum))
        FROM (
          SELECT DISTINCT a.grantee, a.privilege_type, c.attname, c.attnum
          FROM pg_attribute c CROSS JOIN aclexplode(c.attacl) a
          WHERE c.attrelid = $1::oid AND NOT c.attisdropped
        ) on_columns
        GROUP BY grantee, privilege_type
      )
      SELECT coalesce(r.name, 'PUBLIC') AS role, string_agg(g.privilege, ', ' ORDER BY g.privilege) AS privileges
      FROM grants g LEFT JOIN mz_roles r ON r.oid = g.grantee GROUP BY 1 ORDER BY 1`,
    columns: { role: text, privileges: text },
  });

export const definitionOf = (object: CatalogObject) =>
  query({
    title: "Definition",
    everyMs: 5000,
    sql: `SHOW CREATE ${object.type.toUpperCase()} ${qualified(object)}`,
    columns: { create_sql: text },
  });

export const readableViews = query({
  title: "Materialized views that are built, and that the role may read",
  everyMs: 2000,
  sql: `
    SELECT s.name AS schema, o.name
    FROM mz_objects o JOIN mz_schemas s ON s.id = o.schema_id
      JOIN mz_internal.mz_object_lag l ON l.object_id = o.id
    WHERE o.type = 'materialized-view' AND l.lag_seconds IS NOT NULL
      AND has_schema_privilege(s.oid, 'USAGE') AND has_table_privilege(o.oid, 'SELECT')
    ORDER BY 1, 2`,
  columns: { schema: text, name: text },
});

/** The error of a materialized view is a part of its content: only a read shows it. */
export const probeOf = (view: Name) =>
  query({
    title: "Whether it can be read",
    everyMs: 10_000,
    sql: `SELECT 1 FROM ${qualified(view)} LIMIT 1`,
    columns: {},
  });
