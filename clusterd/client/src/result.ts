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
  /** In the order of the query. A row stays the same object for as long as it is in the result. */
  readonly rows: readonly R[];
  /** The distinct rows as text, each at the place of its first copy. They have no optimistic updates. */
  readonly entries: readonly Entry[];
  /** The copies that were added since the previous result with these `columns`, or if negative, removed. */
  readonly changes: readonly Entry[];
}

export const LOADING: Result<never> = { status: "loading", columns: [], order: [], rows: [], entries: [], changes: [] };

/** Makes the object of a row. */
export type RowDecoder = (values: readonly Value[]) => unknown;

const rowsByRuns = new WeakMap<readonly Entry[], unknown[]>();
const rowByValues = new WeakMap<readonly Value[], unknown>();

/** The rows are made when they are first read, because one entry may have millions of copies. */
export function withRows(fields: Omit<Result, "rows">, runs: readonly Entry[], decode: RowDecoder): Result<unknown> {
  const rowOf = (values: readonly Value[]) => cached(rowByValues, values, () => decode(values));
  return {
    ...fields,
    get rows() {
      return cached(rowsByRuns, runs, () =>
        runs.flatMap(({ values, copies }) => Array.from({ length: copies }, () => rowOf(values))),
      );
    },
  };
}

export function cached<K extends object, V>(cache: WeakMap<K, V>, key: K, compute: () => V): V {
  const value = cache.get(key) ?? compute();
  cache.set(key, value);
  return value;
}
