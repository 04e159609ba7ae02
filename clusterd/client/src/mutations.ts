// An optimistic update must lie over rows that lack its mutation's commit, and must go when the rows have it. Otherwise
// the page would show the change twice, or not at all. But a progress message does not tell which commits it includes:
//
//   until the mutation is sent             progress lacks the commit
//   until the sync after its answer ends   progress may include it
//   from then on, on the same socket       progress includes it
//
// So the client passes over the progress messages in between. The first one after that replaces the update by the
// server's rows in one step. Mutations are sent one at a time, which also keeps their order.
import type { Calls } from "./calls.js";
import type { LiveError } from "./error.js";
import type { Update } from "./overlay.js";
import type { FunctionCall } from "./protocol.js";
import type { Sync } from "./syncs.js";
import type { TypedRow } from "./values.js";

/**
 * The next mutation waits until the results have advanced, or a series of mutations would hold them back for good. It
 * waits only so long, because a broken socket or a view that is behind must not keep writes in the page.
 */
const SYNC_WAIT_MS_MAX = 1000;

/** By the names of functions. */
export type Updates = Record<string, Update | undefined>;

export interface MutationListener {
  sync(): Sync;
  onUpdatesChanged(): void;
  /** The results are held back for a mutation that has to be repeated. */
  onDelayed(error: LiveError): void;
}

interface Mutation {
  readonly call: FunctionCall;
  readonly updates: Map<string, Update | undefined>;
  isSent: boolean;
  /** The sync that follows its commit. */
  sync?: Sync;
}

export class Mutations {
  readonly #calls: Calls;
  readonly #listener: MutationListener;
  /** The mutations whose updates are shown, in their order. */
  readonly #optimistic = new Set<Mutation>();
  /** Resolves when a new mutation may be sent. */
  #turn: Promise<unknown> = Promise.resolve();

  constructor(calls: Calls, listener: MutationListener) {
    this.#calls = calls;
    this.#listener = listener;
  }

  get holdsProgress() {
    return [...this.#optimistic].some(({ isSent, sync }) => isSent && !sync?.isAnswered());
  }

  updatesOf(name: string): Update[] {
    return [...this.#optimistic].flatMap(({ updates }) => updates.get(name) ?? []);
  }

  /** To be called right before the results advance to the last progress message. */
  dropCommittedUpdates() {
    for (const mutation of this.#optimistic) if (mutation.isSent) this.#optimistic.delete(mutation);
  }

  add(call: FunctionCall, updates: Updates = {}): Promise<TypedRow[]> {
    const mutation: Mutation = { call, updates: new Map(Object.entries(updates)), isSent: false };
    const isOptimistic = mutation.updates.size > 0;
    const answered = this.#turn.then(() => this.#send(mutation));
    const settled = this.#settle(mutation, answered);
    const waitForResults = () => (isOptimistic ? this.#resultsAdvanced(mutation) : undefined);
    this.#turn = answered.then(waitForResults, waitForResults);
    if (isOptimistic) {
      this.#optimistic.add(mutation);
      // Not at once, because the caller may be a listener, and the other listeners must get their results in order.
      queueMicrotask(() => this.#listener.onUpdatesChanged());
    }
    return settled;
  }

  #send(mutation: Mutation) {
    mutation.isSent = true;
    return this.#calls.withRetries(mutation.call, (error) => {
      if (this.#optimistic.has(mutation)) this.#listener.onDelayed(error);
    });
  }

  async #settle(mutation: Mutation, answered: Promise<TypedRow[]>) {
    try {
      const rows = await answered;
      mutation.sync = this.#listener.sync();
      // The mutation has committed, even if the client ends before it can show that.
      await mutation.sync.done.catch(() => undefined);
      return rows;
    } finally {
      if (this.#optimistic.delete(mutation)) this.#listener.onUpdatesChanged();
    }
  }

  /** A rejected mutation also needs a sync: an idle socket may not repeat the progress that was passed over. */
  #resultsAdvanced({ sync = this.#listener.sync() }: Mutation) {
    return new Promise<void>((resolve) => {
      const timer = setTimeout(finish, SYNC_WAIT_MS_MAX);
      function finish() {
        clearTimeout(timer);
        resolve();
      }
      sync.done.then(finish, finish);
    });
  }
}
