import type { LiveError } from "./error.js";
import type { Column, ColumnOrder, Value } from "./protocol.js";

/** Values by the names of their columns. */
export type Row = Record<string, Value>;

/** A distinct row. */
export interface Entry {
  /** Equal for rows with equal values. */
  readonly key: string;
  /** In the order of the columns. */
  readonly values: readonly Value[];
  readonly copies: number;
}

/** The state of a subscription at one moment. It is never modified. */
export interface Result<R = Row> {
  /** A result that is `loading` or `failed` has no rows. One that is `stale` has those from before an interruption. */
  readonly status: "loading" | "live" | "stale" | "failed";
  /** Why the result is not live, if there is a reason. */
  readonly error?: LiveError;
  readonly columns: readonly Column[];
  /** The terms of the query's ORDER BY, up to the first one that is not a column. */
  readonly order: readonly ColumnOrder[];
  /** Sorted by `order`. A row stays the same object for as long as it is in the result. */
  readonly rows: readonly R[];
  /** The same rows, for queries with equal rows or with columns of equal names. */
  readonly entries: readonly Entry[];
  /** The copies that were added since the previous result with these `columns`, or if negative, removed. */
  readonly changes: readonly Entry[];
}

export const LOADING: Result<never> = { status: "loading", columns: [], order: [], rows: [], entries: [], changes: [] };

const rowsByEntries = new WeakMap<readonly Entry[], Row[]>();
const rowByValues = new WeakMap<readonly Value[], Row>();

/** The rows are made when they are first read, because one entry may have millions of copies. */
export function withRows(fields: Omit<Result, "rows">): Result {
  const { columns, entries } = fields;
  const rowOf = (values: readonly Value[]) =>
    cached(rowByValues, values, () => Object.fromEntries(columns.map(({ name }, at) => [name, values[at] ?? null])));
  return {
    ...fields,
    get rows() {
      return cached(rowsByEntries, entries, () =>
        entries.flatMap(({ values, copies }) => Array.from({ length: copies }, () => rowOf(values))),
      );
    },
  };
}

function cached<K extends object, V>(cache: WeakMap<K, V>, key: K, compute: () => V): V {
  const value = cache.get(key) ?? compute();
  cache.set(key, value);
  return value;
}
