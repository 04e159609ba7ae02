// From the server's text to the values of rows. The types are those that `clusterd types` prints.
import type { Column, Json, Value } from "./protocol.js";
import { parseDate } from "./time.js";

export type TypedValue = Json | bigint | Date | readonly TypedValue[];

export type TypedRow = Record<string, TypedValue>;

type Parser = (text: string) => TypedValue;

const asText: Parser = (text) => text;
const asJson: Parser = (text) => JSON.parse(text) as Json;
const asNumbers: Parser = (text) => (text === "" ? [] : text.split(" ").map(Number));

const PARSERS = new Map<string, Parser>([
  ["boolean", (text) => text === "t"],
  ["smallint", Number],
  ["integer", Number],
  ["oid", Number],
  ["real", Number],
  ["double precision", Number],
  ["bigint", BigInt],
  ["timestamp with time zone", parseDate],
  ["json", asJson],
  ["jsonb", asJson],
  ["int2vector", asNumbers],
  ["oidvector", asNumbers],
]);

/** Returns the function that makes an object of the values of a row. */
export function rowDecoder(columns: readonly Column[], isTyped: boolean) {
  const fields = columns.map(({ name, type }) => ({ name, parse: isTyped ? parserOf(type) : asText }));
  return (values: readonly Value[]): TypedRow =>
    Object.fromEntries(
      fields.map(({ name, parse }, at) => {
        const text = values[at] ?? null;
        return [name, text === null ? null : parse(text)];
      }),
    );
}

function parserOf(type: string): Parser {
  if (!type.endsWith("[]")) return PARSERS.get(type.replace(/\(\d+\)/, "")) ?? asText;
  const parseElement = parserOf(type.slice(0, -2));
  return (text) => parseArray(text, parseElement);
}

/** Of `{1,NULL}`, `{{"a b"},{c}}` or `[0:1]={1,2}`. The bounds are dropped. */
function parseArray(text: string, parseElement: Parser): TypedValue {
  const outermost: TypedValue[] = [];
  const open = [outermost];
  for (const [token] of text.slice(text.indexOf("{")).matchAll(/[{}]|"[^"\\]*(?:\\.[^"\\]*)*"|[^{},]+/gs)) {
    const current = open.at(-1) ?? outermost;
    if (token === "{") {
      const inner: TypedValue[] = [];
      current.push(inner);
      open.push(inner);
    } else if (token === "}") {
      open.pop();
    } else if (token.startsWith('"')) {
      current.push(parseElement(token.slice(1, -1).replace(/\\(.)/gs, "$1")));
    } else {
      current.push(token === "NULL" ? null : parseElement(token));
    }
  }
  return outermost[0] ?? [];
}
