// The stores behind the hooks. All equal hooks of a client share one subscription.
import type { Subscription } from "./client.js";
import { cached, LOADING, type Result } from "./result.js";

interface Shared {
  subscription: Subscription<unknown>;
  users: number;
}

const sharedByClient = new WeakMap<object, Map<string, Shared>>();

/** Subscribes only when React does, because React may discard a render without any cleanup. */
export function sharedStore<R>(client: object, key: string, open: () => Subscription<R>) {
  const all = cached(sharedByClient, client, () => new Map<string, Shared>());
  return {
    snapshot: () => (all.get(key)?.subscription.result ?? LOADING) as Result<R>,
    subscribe: (onChange: () => void) => {
      const shared = all.get(key) ?? { subscription: open(), users: 0 };
      all.set(key, shared);
      shared.users++;
      const stopListening = shared.subscription.listen(onChange);
      function closeIfUnused() {
        if (shared.users > 0 || all.get(key) !== shared) return;
        all.delete(key);
        shared.subscription.close();
      }
      return () => {
        stopListening();
        shared.users--;
        // A component that replaces this one in the same commit takes over its rows, but tries again after a failure.
        if (shared.subscription.result.status === "failed") closeIfUnused();
        else queueMicrotask(closeIfUnused);
      };
    },
  };
}
