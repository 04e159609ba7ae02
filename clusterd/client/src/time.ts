// Times and intervals as text, in the default DateStyle and IntervalStyle. The parsers return nothing for other styles.

const DAY_MICROS = 86_400_000_000n;
const DAYS_IN_400_YEARS = 146_097;
/** The limit of a Date in both directions. It stands for SQL's infinity. */
const DATE_MS_MAX = 8.64e15;
const MOMENT = /^(?:(\d{4,})-(\d\d)-(\d\d))? ?(\d+:[\d:.]+)?([+-][\d:]+)?( BC)?$/;
const INTERVAL = /^(?:([+-]?\d+) years? ?)?(?:([+-]?\d+) mons? ?)?(?:([+-]?\d+) days? ?)?([+-]?\d+:[\d:.]+)?$/;

/** Microseconds since 1970 of a date, time or timestamp. Only the infinities are numbers. */
export function momentMicros(text: string): bigint | number | undefined {
  if (text.endsWith("infinity")) return text.startsWith("-") ? -Infinity : Infinity;
  const [matched, digits = 1970, month = 1, day = 1, clock, zone, bc] = MOMENT.exec(text) ?? [];
  if (!matched) return undefined;
  const year = bc ? 1 - Number(digits) : Number(digits);
  // Date lacks some of SQL's years, but the calendar repeats.
  const cycles = Math.floor((year - 2000) / 400);
  const days = Date.UTC(year - 400 * cycles, Number(month) - 1, Number(day)) / 86_400_000;
  return BigInt(days + cycles * DAYS_IN_400_YEARS) * DAY_MICROS + clockMicros(clock) - clockMicros(zone);
}

export function intervalMicros(text: string): bigint | undefined {
  const [matched, years = 0, months = 0, days = 0, clock] = INTERVAL.exec(text) ?? [];
  if (!matched) return undefined;
  return (BigInt(years) * 360n + BigInt(months) * 30n + BigInt(days)) * DAY_MICROS + clockMicros(clock);
}

/** Cuts off the microseconds. */
export function parseDate(text: string): Date {
  const micros = momentMicros(text.replace(/(\.\d{3})\d+/, "$1")) ?? NaN;
  const ms = typeof micros === "bigint" ? Number(micros / 1000n) : micros;
  return new Date(Math.min(Math.max(ms, -DATE_MS_MAX), DATE_MS_MAX));
}

/** ISO 8601 in UTC, except that SQL writes years without a sign. */
export function formatDate(date: Date): string {
  if (Math.abs(date.getTime()) === DATE_MS_MAX) return date.getTime() > 0 ? "infinity" : "-infinity";
  const year = date.getUTCFullYear();
  const digits = String(year > 0 ? year : 1 - year).padStart(4, "0");
  return date.toISOString().replace(/^[+-]?\d+/, digits) + (year > 0 ? "" : " BC");
}

/** Of `-04:05:06.5` or `+02`. */
function clockMicros(clock = "0"): bigint {
  const [hours = 0, minutes = 0, seconds = 0] = clock.split(":").map(Number);
  const micros = BigInt(Math.abs(hours) * 60 + minutes) * 60_000_000n + BigInt(Math.round(seconds * 1e6));
  return clock.startsWith("-") ? -micros : micros;
}
