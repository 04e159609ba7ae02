// The order of SQL values, which arrive as text. It serves where the server sends no sort keys, and for equal keys.
import type { Column, ColumnOrder, Value } from "./protocol.js";
import { intervalMicros, momentMicros } from "./time.js";

export type Comparator<T> = (a: T, b: T) => number;
type Key = bigint | number | string;

const DECIMAL = /^-?\d+(\.\d+)?$/;

/** For types without an order here, such as arrays. It compares the numbers in a text by their values. */
const collator = new Intl.Collator("en", { numeric: true });

export const isNumeric = ({ type }: Column) =>
  /^(smallint|integer|bigint|int[248]|real|double precision|float[48]|numeric(\(.*\))?|oid)$/.test(type);

/** Compares rows by the terms of an ORDER BY, and then by their columns from left to right. */
export function rowOrder(columns: readonly Column[], order: readonly ColumnOrder[]): Comparator<readonly Value[]> {
  const comparators = columns.map(orderOf);
  const terms = [...order, ...columns.map((_, column) => ({ column, desc: false, nulls_last: true }))];
  return (a, b) => {
    for (const { column, desc, nulls_last } of terms) {
      const [x, y] = [a[column] ?? null, b[column] ?? null];
      if (x === y) continue;
      if (x === null || y === null) return (x === null) === nulls_last ? 1 : -1;
      const ascending = comparators[column]?.(x, y);
      if (ascending) return desc ? -ascending : ascending;
    }
    return 0;
  };
}

/** The ascending order. It remembers the values that it has parsed, so it should not outlive its rows. */
export function orderOf(column: Column): Comparator<string> {
  const { type } = column;
  if (isNumeric(column)) return compareNumbers;
  if (type.endsWith("[]")) return collator.compare;
  if (/^(date|time(stamp)?(tz)?)\b/.test(type)) return byKey(momentMicros);
  if (/^interval\b/.test(type)) return byKey(intervalMicros);
  return /^(uuid|bytea|text|name|character|varchar|bpchar)\b/.test(type) ? compareCodePoints : collator.compare;
}

export const compareKeys = (a: Key, b: Key) => Number(a > b) - Number(a < b);

/** The operator < compares UTF-16 units, which puts emoji before some other characters. */
function compareCodePoints(a: string, b: string): number {
  let at = 0;
  while (at < a.length && a[at] === b[at]) at++;
  return (a.codePointAt(at) ?? -1) - (b.codePointAt(at) ?? -1);
}

export function compareNumbers(a: string, b: string): number {
  const [x, y] = [Number(a), Number(b)];
  if (Number.isNaN(x) || Number.isNaN(y)) return Number(Number.isNaN(x)) - Number(Number.isNaN(y));
  if (x !== y || !DECIMAL.test(a) || !DECIMAL.test(b)) return compareKeys(x, y);
  // Decimal numbers may differ only in digits that a double lacks.
  const scaled = (text: string) => {
    const [whole = "", fraction = ""] = text.split(".");
    return BigInt(whole + fraction.padEnd(Math.max(a.length, b.length), "0"));
  };
  return compareKeys(scaled(a), scaled(b));
}

function byKey(parse: (text: string) => Key | undefined): Comparator<string> {
  const keys = new Map<string, Key>();
  function keyOf(text: string) {
    const key = keys.get(text) ?? parse(text) ?? text;
    keys.set(text, key);
    return key;
  }
  return (a, b) => compareKeys(keyOf(a), keyOf(b));
}
