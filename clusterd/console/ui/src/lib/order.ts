// The order of SQL values, which arrive as text. Times and intervals become microseconds, if they have the default
// DateStyle and IntervalStyle.
import type { Column, ColumnOrder, Row } from "../server/protocol";
import { compare, isNumeric, type Sortable } from "./values";

export type Comparator = (a: Sortable, b: Sortable) => number;
type Key = bigint | number | string;

const DAY_MICROS = 86_400_000_000n;
const DAYS_IN_400_YEARS = 146_097;
const MOMENT = /^(?:(\d{4,})-(\d\d)-(\d\d))? ?(\d+:[\d:.]+)?([+-][\d:]+)?( BC)?$/;
const INTERVAL = /^(?:([+-]?\d+) years? ?)?(?:([+-]?\d+) mons? ?)?(?:([+-]?\d+) days? ?)?([+-]?\d+:[\d:.]+)?$/;

/** Of `-04:05:06.5` or `+02`. */
function clockMicros(clock = "0"): bigint {
  const [hours = 0, minutes = 0, seconds = 0] = clock.split(":").map(Number);
  const micros = BigInt(Math.abs(hours) * 60 + minutes) * 60_000_000n + BigInt(Math.round(seconds * 1e6));
  return clock.startsWith("-") ? -micros : micros;
}

function momentKey(text: string): Key {
  if (text.endsWith("infinity")) return text.startsWith("-") ? -Infinity : Infinity;
  const [matched, digits = 1, month = 1, day = 1, clock, zone, bc] = MOMENT.exec(text) ?? [];
  if (!matched) return text;
  const year = bc ? 1 - Number(digits) : Number(digits);
  // Date lacks some of SQL's years, but the calendar repeats.
  const days = Date.UTC(2000 + (year % 400), Number(month) - 1, Number(day)) / 86_400_000;
  return (
    BigInt(days + Math.trunc(year / 400) * DAYS_IN_400_YEARS) * DAY_MICROS + clockMicros(clock) - clockMicros(zone)
  );
}

function intervalKey(text: string): Key {
  const [matched, years = 0, months = 0, days = 0, clock] = INTERVAL.exec(text) ?? [];
  if (!matched) return text;
  return (BigInt(years) * 360n + BigInt(months) * 30n + BigInt(days)) * DAY_MICROS + clockMicros(clock);
}

function byKey(parse: (text: string) => Key): Comparator {
  const keys = new Map<string, Key>();
  function keyOf(text: string) {
    const key = keys.get(text) ?? parse(text);
    keys.set(text, key);
    return key;
  }
  return (a, b) => {
    if (typeof a !== "string" || typeof b !== "string") return compare(a, b);
    const [x, y] = [keyOf(a), keyOf(b)];
    return Number(x > y) - Number(x < y);
  };
}

/** Ascending, with NULL last. It remembers the values that it has parsed, so it should not outlive its rows. */
export function orderOf(column: Column): Comparator {
  const { type } = column;
  if (isNumeric(column)) return (a, b) => compare(a, b, true);
  if (type.endsWith("[]")) return compare;
  if (/^(date|time(stamp)?(tz)?)\b/.test(type)) return byKey(momentKey);
  if (/^interval\b/.test(type)) return byKey(intervalKey);
  return /^(uuid|bytea|text|name|character|varchar|bpchar)\b/.test(type) ? byKey(String) : compare;
}

/** Compares rows by the terms of an ORDER BY, and then by their first column. */
export function rowOrder(columns: Column[], order: ColumnOrder[]) {
  const comparators = columns.map(orderOf);
  const terms = [...order, { column: 0, desc: false, nulls_last: true }];
  return (a: Row, b: Row): number => {
    for (const { column, desc, nulls_last } of terms) {
      const [x, y] = [a[column], b[column]];
      const ascending = comparators[column]?.(x, y);
      const isReversed = x === null || y === null ? !nulls_last : desc;
      if (ascending) return isReversed ? -ascending : ascending;
    }
    return 0;
  };
}
