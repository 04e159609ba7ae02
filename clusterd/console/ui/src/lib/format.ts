export type Format = (value: number | null | undefined) => string;

const orDash =
  (format: (value: number) => string): Format =>
  (value) =>
    value === null || value === undefined ? "–" : format(value);

const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const small = new Intl.NumberFormat("en", { maximumSignificantDigits: 2 });
const abbreviated = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 4 });
const precise = new Intl.NumberFormat("en", { maximumSignificantDigits: 12 });

export const count = orDash((value) => (Math.abs(value) < 10 ? small : whole).format(value));
export const compact = orDash((value) => abbreviated.format(value));
export const exact = orDash((value) => precise.format(value));
export const percent = orDash((share) => `${count(share * 100)} %`);
export const plural = (value: number, noun: string) => `${count(value)} ${noun}${value === 1 ? "" : "s"}`;

/** In powers of 1,024, as pg_size_pretty. */
export const bytes = orDash((value) => {
  for (const unit of ["B", "kB", "MB", "GB"]) {
    if (value < 1024) return `${count(value)} ${unit}`;
    value /= 1024;
  }
  return `${count(value)} TB`;
});

export const duration = orDash((seconds) => {
  if (seconds <= 0) return "0 s";
  if (seconds < 1) return `${count(seconds * 1000)} ms`;
  if (seconds < 120) return `${count(seconds)} s`;
  if (seconds < 2 * 3600) return `${count(seconds / 60)} min`;
  return seconds < 2 * 86400 ? `${count(seconds / 3600)} h` : `${count(seconds / 86400)} days`;
});

const clock = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const calendar = new Intl.DateTimeFormat("en-GB", { dateStyle: "medium", timeStyle: "medium" });

export const time = orDash((epochSeconds) => clock.format(epochSeconds * 1000));
export const dateTime = orDash((epochSeconds) => calendar.format(epochSeconds * 1000));

export const capitalized = (text: string) => text.charAt(0).toUpperCase() + text.slice(1);
export const sentence = (text: string) => capitalized(text) + (/[.!?]$/.test(text) ? "" : ".");
export const shortened = (text: string, length: number) =>
  text.length > length ? `${text.slice(0, length - 1)}…` : text;
