export interface Name {
  schema: string;
  name: string;
}

export const identifier = (name: string) => `"${name.replaceAll('"', '""')}"`;
export const qualified = ({ schema, name }: Name) => `${identifier(schema)}.${identifier(name)}`;
export const displayName = ({ schema, name }: Name) => (schema === "public" ? name : `${schema}.${name}`);

/** A statement of the console's own with its parameters filled in, to be copied to psql. */
export function withParams(sql: string, params: string[]): string {
  return sql.replace(/\$(\d+)/g, (placeholder, position: string) => {
    const value = params[Number(position) - 1];
    return value === undefined ? placeholder : `'${value.replaceAll("'", "''")}'`;
  });
}

export const isSubscribe = (sql: string) => /^(?:\s|--.*\n)*subscribe\b/i.test(sql);

/** Errs on the side of options: the main socket can run every SUBSCRIBE. */
export const mayHaveOptions = (sql: string) =>
  /\b(as\s+of|up\s+to|envelope|within\s+timestamp)\b|\bwith\s*\(/i.test(sql);

export const omitsSnapshot = (sql: string) => /\bwith\s*\([^()]*\bsnapshot[\s=']+(false|off|0)\b/i.test(sql);

export function subscribeTo(sql: string): string {
  const query = sql.trim().replace(/;\s*(--[^'\n]*)?$/, "");
  return isSubscribe(query) ? query : `SUBSCRIBE (\n${query}\n)`;
}

/** The server counts code points from 1; JavaScript counts UTF-16 units from 0. */
export const offsetOf = (sql: string, position: number) =>
  Array.from(sql)
    .slice(0, position - 1)
    .join("").length;

/** Errs on the side of caution: a mistyped statement cannot be parsed, and still has its password. */
export const mayHoldSecret = (sql: string) =>
  /passw|secret|token|credential|authorization|(api|access|private)[\s_-]?key|\b(crypt|hmac)\s*\(|:\/\/[^\s/]*@/i.test(
    sql,
  ) || /\b(create|alter)\s+(role|user|group|connection)\b[^;]*['$]/i.test(sql);
