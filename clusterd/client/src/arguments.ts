// From the application's values to the parameters of queries and the arguments of functions.
import type { FunctionCall, Json, Value } from "./protocol.js";
import { formatDate } from "./time.js";

export type Param = string | number | bigint | boolean | null;

/** A parameter of a query. An array becomes an array of SQL, so JSON has to be given as its text. */
export type Parameter = Param | Date | readonly Parameter[];

/** Replaces halves of surrogate pairs, which `slice` can leave in a text: they would make the whole message invalid. */
export const wellFormed = (text: string) => text.replace(/\p{Surrogate}/gu, "\uFFFD");

/** Parameters are sent as text, because JSON has no bigint, NaN or Infinity. */
export function encodeParams(params: readonly Parameter[]): Value[] {
  return params.map((param, index) => textOf(param, `parameter $${index + 1}`));
}

/** Leaves out arguments that are `undefined`, so that they get their defaults. Equal calls have equal JSON. */
export function encodeCall(name: string, args: object): FunctionCall {
  const what = `an argument of ${name}`;
  if (!Array.isArray(args)) {
    const sorted = Object.entries(args).sort(([a], [b]) => (a < b ? -1 : 1));
    return { function: wellFormed(name), args: jsonOf(Object.fromEntries(sorted), what) };
  }
  let length = args.length;
  while (length > 0 && args[length - 1] === undefined) length--;
  return { function: wellFormed(name), args: jsonOf(args.slice(0, length), what) };
}

function textOf(value: unknown, what: string): Value {
  if (value === null) return null;
  if (!Array.isArray(value)) return scalarText(value, what);
  const elements = Array.from(value, (element) => {
    const text = textOf(element, what);
    if (text === null) return "NULL";
    return Array.isArray(element) ? text : `"${text.replace(/["\\]/g, "\\$&")}"`;
  });
  return `{${elements.join()}}`;
}

/** The server takes a string as SQL's text format, which serves for the values that JSON lacks. */
function jsonOf(value: unknown, what: string): Json {
  if (value === null || typeof value === "boolean" || Number.isFinite(value)) return value as Json;
  if (Array.isArray(value)) return Array.from(value, (element) => jsonOf(element, what));
  if (Object.prototype.toString.call(value) !== "[object Object]") return scalarText(value, what);
  const fields = Object.entries(value as object).filter(([, field]) => field !== undefined);
  return Object.fromEntries(fields.map(([name, field]) => [wellFormed(name), jsonOf(field, what)]));
}

function scalarText(value: unknown, what: string): string {
  if (["string", "number", "bigint", "boolean"].includes(typeof value)) return wellFormed(String(value));
  if (value instanceof Date && !Number.isNaN(value.getTime())) return formatDate(value);
  throw new TypeError(`${what} is not a string, number, bigint, boolean, valid Date, array or null`);
}
