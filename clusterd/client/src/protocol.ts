// The messages of GET /live.

/** Text as psql shows it, or NULL. */
export type Value = string | null;

export type Param = string | number | bigint | boolean | null;

export interface Column {
  name: string;
  type: string;
}

/** A term of ORDER BY. */
export interface ColumnOrder {
  column: number;
  desc: boolean;
  nulls_last: boolean;
}

export interface Change {
  diff: number;
  row: Value[];
}

export interface ErrorFields {
  code?: string;
  message: string;
  detail?: string | null;
  hint?: string | null;
  position?: number | null;
}

export interface SubscriptionRequest {
  id: number;
  query: string;
  params: Value[];
  resume?: { token: string; timestamp: string };
}

export type Request =
  | { type: "auth"; token?: string; database?: string }
  | { type: "subscribe"; subscriptions: SubscriptionRequest[] }
  | { type: "unsubscribe"; ids: number[] }
  | { type: "sync"; id: number };

export interface Start {
  type: "start";
  id: number;
  columns: Column[];
  order: ColumnOrder[];
  resumed: boolean;
  token: string;
}

export type Reply =
  | { type: "ready"; expires_in_ms?: number }
  | Start
  | { type: "changes"; id: number; changes: Change[] }
  | { type: "progress"; timestamp: string; synced?: number[] }
  | { type: "failure"; id?: number; error: ErrorFields; retry_ms?: number }
  | { type: "heartbeat" };

/** The server ends a socket for a message over 256 KiB. The rest is room for the fields around the list. */
export const SUBSCRIBE_BYTES_MAX = 256 * 1024 - 64;

/** The size of a request in a list, with its comma. */
export const requestBytes = (request: SubscriptionRequest) =>
  new TextEncoder().encode(JSON.stringify(request)).length + 1;

/** Returns one message, or several if that would be too large. */
export function subscribeMessages(requests: SubscriptionRequest[]): Request[] {
  const lists: SubscriptionRequest[][] = [];
  let freeBytes = 0;
  for (const request of requests) {
    const bytes = requestBytes(request);
    if (bytes > freeBytes) {
      lists.push([]);
      freeBytes = SUBSCRIBE_BYTES_MAX;
    }
    lists.at(-1)?.push(request);
    freeBytes -= bytes;
  }
  return lists.map((subscriptions) => ({ type: "subscribe", subscriptions }));
}

/** Replaces halves of surrogate pairs, which `slice` can leave in a text: they would make the whole message invalid. */
export const wellFormed = (text: string) => text.replace(/\p{Surrogate}/gu, "\uFFFD");

/** Parameters are sent as text, because JSON has no bigint, NaN or Infinity. */
export function encodeParams(params: readonly Param[]): Value[] {
  return params.map((param, index) => {
    if (param === null) return null;
    if (["string", "number", "bigint", "boolean"].includes(typeof param)) return wellFormed(String(param));
    throw new TypeError(`parameter $${index + 1} is not a string, number, bigint, boolean or null`);
  });
}
