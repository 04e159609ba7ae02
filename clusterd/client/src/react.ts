import { useEffect, useMemo, useRef, useSyncExternalStore } from "react";
import { encodeCall, encodeParams, type Parameter } from "./arguments.js";
import type { Client, Subscription } from "./client.js";
import type { NameOf, Signatures } from "./functions.js";
import type { SubscribeOptions } from "./options.js";
import { LOADING, type Result, type Row } from "./result.js";
import { sharedStore } from "./shared.js";
import type { TypedRow } from "./values.js";

export interface HookOptions {
  /** While the result for changed parameters or arguments is `loading`, it has the rows of the previous one. */
  keepPrevious?: boolean;
}

/** The current result of a query. Other SQL or parameters start a new subscription, which is `loading` at first. */
export function useLive<R = TypedRow>(
  client: Pick<Client, "subscribe">,
  sql: string,
  params: readonly Parameter[],
  options: HookOptions & { typed: true },
): Result<R>;
export function useLive<R = Row>(
  client: Pick<Client, "subscribe">,
  sql: string,
  params?: readonly Parameter[],
  options?: HookOptions & SubscribeOptions,
): Result<R>;
export function useLive<R>(
  client: Pick<Client, "subscribe">,
  sql: string,
  params: readonly Parameter[] = [],
  { typed = false, keepPrevious }: HookOptions & SubscribeOptions = {},
): Result<R> {
  const values = encodeParams(params);
  const open = () => client.subscribe<R>(sql, values, { typed });
  return useShared(client, JSON.stringify({ sql, typed }), JSON.stringify(values), open, keepPrevious);
}

/** The current result of a function, as `client.watch` gives it. */
export function useWatch<F extends Signatures<F>, N extends NameOf<F>>(
  client: Client<F>,
  name: N,
  args: F[N]["args"],
  { keepPrevious }: HookOptions = {},
): Result<F[N]["row"]> {
  const open = () => client.watch(name, args);
  return useShared(client, JSON.stringify({ name }), JSON.stringify(encodeCall(name, args).args), open, keepPrevious);
}

/** `source` identifies the query or the function, and `inputs` its parameters. */
function useShared<R>(client: object, source: string, inputs: string, open: () => Subscription<R>, keeps = false) {
  const store = useMemo(() => sharedStore(client, source + inputs, open), [client, source, inputs]);
  const result = useSyncExternalStore(store.subscribe, store.snapshot, (): Result<R> => LOADING);
  const last = useRef<{ client: object; source: string; result: Result<R> }>(undefined);
  useEffect(() => {
    if (keeps && result.status !== "loading") last.current = { client, source, result };
  });
  // The rows of another client may be another user's, and those of another source have another type.
  const previous = last.current?.client === client && last.current.source === source ? last.current.result : undefined;
  const kept = keeps && result.status === "loading" ? previous : undefined;
  return useMemo(
    (): Result<R> => (kept ? { ...kept, status: "loading", error: result.error, changes: [] } : result),
    [kept, result],
  );
}
