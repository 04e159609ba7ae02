import { boolean, query, text } from "../server/query";
import type { CatalogObject } from "./catalog";

export const rowSecurityOf = ({ oid }: CatalogObject) =>
  query({
    title: "Row-level security",
    everyMs: 5000,
    params: [oid],
    sql: "SELECT relrowsecurity AS is_enabled, relforcerowsecurity AS is_forced FROM pg_class WHERE oid = $1::oid",
    columns: { is_enabled: boolean, is_forced: boolean },
  });

export const policiesOn = ({ schema, name }: CatalogObject) =>
  query({
    title: "Policies",
    everyMs: 5000,
    params: [schema, name],
    sql: `
      SELECT policyname AS name, lower(permissive) AS kind, cmd AS command,
        array_to_string(roles, ', ') AS roles, qual AS condition, with_check
      FROM pg_policies WHERE schemaname = $1 AND tablename = $2 ORDER BY 1`,
    columns: { name: text, kind: text, command: text, roles: text, condition: text, with_check: text },
  });
