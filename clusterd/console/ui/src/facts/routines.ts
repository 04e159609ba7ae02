import { boolean, query, text, type RowOf } from "../server/query";
import type { CatalogObject } from "./catalog";

export const ROUTINE_TYPES = ["function", "procedure", "aggregate"];

export const isRoutine = ({ type }: CatalogObject) => ROUTINE_TYPES.includes(type);

/** The argument types are a part of a routine's name, which keeps overloads apart. */
const NAME = `format('%s(%s)', p.proname, (
        SELECT string_agg(format_type(type, NULL), ', ' ORDER BY place)
        FROM unnest(p.proargtypes) WITH ORDINALITY AS arguments (type, place)
      ))`;

/** Has the columns of `objects`, to be listed with them. Lower OIDs than 16384 are built in. */
export const routines = query<CatalogObject>({
  title: "Functions, procedures and aggregates",
  everyMs: 3000,
  sql: `
    SELECT p.oid AS id, p.oid, n.nspname AS schema, ${NAME} AS name,
      CASE p.prokind WHEN 'p' THEN 'procedure' WHEN 'a' THEN 'aggregate' ELSE 'function' END AS type,
      pg_get_userbyid(p.proowner) AS owner, NULL AS cluster
    FROM pg_proc p JOIN pg_namespace n ON n.oid = p.pronamespace
    WHERE p.oid >= 16384 ORDER BY 3, 4`,
  columns: { id: text, oid: text, schema: text, name: text, type: text, owner: text, cluster: text },
});

/** `pg_get_functiondef` is NULL for an aggregate, so its definition is put together from `pg_aggregate`. */
export const detailsOf = ({ oid }: CatalogObject) =>
  query({
    title: "Signature and definition",
    everyMs: 5000,
    params: [oid],
    sql: `
      SELECT format('%I(%s)', p.proname, pg_get_function_arguments(p.oid)) AS signature,
        pg_get_function_result(p.oid) AS result, l.lanname AS language, p.prosecdef AS is_definer,
        obj_description(p.oid, 'pg_proc') AS comment,
        coalesce(pg_get_functiondef(p.oid), format(E'CREATE AGGREGATE %I.%I(%s) (\\n  %s\\n)',
          n.nspname, p.proname, pg_get_function_arguments(p.oid), concat_ws(E',\\n  ',
            'SFUNC = ' || a.aggtransfn::text,
            'STYPE = ' || format_type(a.aggtranstype, NULL),
            'FINALFUNC = ' || nullif(a.aggfinalfn::text, '-'),
            CASE WHEN a.aggfinalextra THEN 'FINALFUNC_EXTRA' END,
            'INITCOND = ' || quote_literal(a.agginitval),
            CASE p.proparallel WHEN 's' THEN 'PARALLEL = SAFE' WHEN 'r' THEN 'PARALLEL = RESTRICTED' END
          ))) AS definition
      FROM pg_proc p JOIN pg_namespace n ON n.oid = p.pronamespace JOIN pg_language l ON l.oid = p.prolang
        LEFT JOIN pg_aggregate a ON a.aggfnoid::oid = p.oid
      WHERE p.oid = $1::oid`,
    columns: { signature: text, result: text, language: text, is_definer: boolean, comment: text, definition: text },
  });

export type Trigger = RowOf<ReturnType<typeof triggersOn>>;
export const triggersOn = ({ oid }: CatalogObject) =>
  query({
    title: "Triggers",
    everyMs: 5000,
    params: [oid],
    sql: `
      SELECT t.tgname AS name, pg_get_triggerdef(t.oid) AS definition,
        CASE t.tgenabled WHEN 'D' THEN 'disabled' WHEN 'R' THEN 'replica only' ELSE 'enabled' END AS status,
        n.nspname AS function_schema, ${NAME} AS function_name
      FROM pg_trigger t JOIN pg_proc p ON p.oid = t.tgfoid JOIN pg_namespace n ON n.oid = p.pronamespace
      WHERE t.tgrelid = $1::oid ORDER BY 1`,
    columns: { name: text, definition: text, status: text, function_schema: text, function_name: text },
  });
