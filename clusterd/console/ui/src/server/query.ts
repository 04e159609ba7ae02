import type { Result } from "./protocol";

type Decoder<T> = (value: string | null) => T;

export const text: Decoder<string> = (value) => value ?? "";
export const number: Decoder<number> = Number;
export const maybeNumber: Decoder<number | null> = (value) => (value === null ? null : Number(value));
export const boolean: Decoder<boolean> = (value) => value === "t";

/** A query that the server repeats. Equal ones share one execution, so none may contain a time or a counter. */
export interface Query<R> {
  title: string;
  sql: string;
  params?: string[];
  everyMs: number;
  columns: { [K in keyof R]: Decoder<R[K]> };
}

export type RowOf<Q> = Q extends Query<infer R> ? R : never;

/** Infers the type of the rows, and removes the indentation that the SQL has in the source. */
export function query<R>(definition: Query<R>): Query<R> {
  const indentation = /^\n */.exec(definition.sql)?.[0] ?? "\n";
  return { ...definition, sql: definition.sql.replaceAll(indentation, "\n").trim() };
}

export function decode<R>(definition: Query<R>, { columns = [], rows = [] }: Result): R[] {
  const fields = Object.entries<Decoder<unknown>>(definition.columns).map(([name, decoder]) => {
    const index = columns.findIndex((column) => column.name === name);
    if (index < 0) throw new Error(`"${definition.title}" has no column ${name}`);
    return { name, decoder, index };
  });
  return rows.map(
    (row) => Object.fromEntries(fields.map(({ name, decoder, index }) => [name, decoder(row[index] ?? null)])) as R,
  );
}
