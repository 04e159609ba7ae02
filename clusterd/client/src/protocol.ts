// The messages of GET /live and POST /call.

/** Text as psql shows it, or NULL. */
export type Value = string | null;

export type Json = string | number | boolean | null | readonly Json[] | { readonly [name: string]: Json };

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
  /** Missing if the query has no ORDER BY, or if the node is too old to know `sort_keys`. */
  key?: string;
}

export interface ErrorFields {
  code?: string;
  message: string;
  detail?: string | null;
  hint?: string | null;
  position?: number | null;
}

export interface FunctionCall {
  function: string;
  args: Json;
}

export interface CallRequest extends FunctionCall {
  idempotency_key?: string;
}

export interface CallAnswer {
  results?: [{ columns: Column[]; rows: Value[][] }];
  error?: ErrorFields;
}

/** What a subscription reads. */
export type Source = { query: string; params: Value[] } | FunctionCall;

export type SubscriptionRequest = Source & {
  id: number;
  sort_keys: true;
  resume?: { token: string; timestamp: string };
};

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
