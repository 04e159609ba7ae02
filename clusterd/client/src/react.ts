import { useMemo, useSyncExternalStore } from "react";
import type { Client, Subscription } from "./client.js";
import { encodeParams, type Param } from "./protocol.js";
import { LOADING, type Result, type Row } from "./result.js";

/** The current result of a query. Other SQL or parameters start a new subscription, which is `loading` at first. */
export function useLive<R = Row>(client: Client, sql: string, params: readonly Param[] = []): Result<R> {
  const values = encodeParams(params);
  const store = useMemo(() => storeOf<R>(client, sql, values), [client, sql, JSON.stringify(values)]);
  return useSyncExternalStore(store.subscribe, store.snapshot, () => LOADING);
}

/** Subscribes only when React does, because React may discard a render without any cleanup. */
function storeOf<R>(client: Client, sql: string, params: readonly Param[]) {
  let subscription: Subscription<R> | undefined;
  return {
    snapshot: () => subscription?.result ?? LOADING,
    subscribe: (onChange: () => void) => {
      subscription = client.subscribe<R>(sql, params);
      subscription.listen(onChange);
      return () => {
        subscription?.close();
        subscription = undefined;
      };
    },
  };
}
