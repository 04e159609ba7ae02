// All results that have rows are at one timestamp. So while a query with rows is not running on the current socket,
// the client passes over progress messages: the other queries go on collecting changes, and all rows are marked stale.
// It also passes over them while a mutation with optimistic updates is under way.
import { encodeCall, encodeParams, wellFormed, type Parameter } from "./arguments.js";
import { Backoff } from "./backoff.js";
import { Calls } from "./calls.js";
import { CONNECTION_CLOSED, LIMIT_EXCEEDED, LiveError, ResultTooLargeError } from "./error.js";
import type { AnyFunctions, MutateOptions, NameOf, Signatures } from "./functions.js";
import { Mutations, type Updates } from "./mutations.js";
import type { Options, SubscribeOptions } from "./options.js";
import { Overlay } from "./overlay.js";
import { requestBytes, SUBSCRIBE_BYTES_MAX, subscribeMessages, type Reply } from "./protocol.js";
import { Query } from "./query.js";
import type { Result, Row } from "./result.js";
import { Socket } from "./socket.js";
import { Syncs, type Sync } from "./syncs.js";
import type { TypedRow } from "./values.js";

/** A node slows down all logins from an address with many failed ones. */
const REFUSAL_RETRY_MS = 5000;

export interface Subscription<R = Row> {
  readonly result: Result<R>;
  /** Calls the listener with each later result. Returns the function that removes it. */
  listen(listener: (result: Result<R>) => void): () => void;
  close(): void;
}

/** Returns at once. The client connects in the background, and again whenever its connection breaks. */
export function connect<F extends Signatures<F> = AnyFunctions>(options: Options): Client<F> {
  const url = new URL(options.url, typeof location === "undefined" ? undefined : location.href);
  if (!/^(http|ws)s?:$/.test(url.protocol)) throw new TypeError(`${options.url} is not the address of a WebSocket`);
  return new Client<F>({ ...options, url: url.href.replace(/^http/, "ws") });
}

/** `F` is the interface that `clusterd types` prints. */
export class Client<F extends Signatures<F> = AnyFunctions> {
  readonly #options: Options;
  readonly #queries = new Set<Query>();
  readonly #syncs = new Syncs();
  readonly #backoff = new Backoff();
  readonly #calls: Calls;
  readonly #mutations: Mutations;
  #socket: Socket;
  #lastId = 0;
  #isFlushScheduled = false;
  /** Set when the client has ended for good. */
  #endReason?: LiveError;

  constructor(options: Options) {
    this.#options = options;
    this.#calls = new Calls(options);
    this.#mutations = new Mutations(this.#calls, {
      sync: () => this.#sync(),
      onUpdatesChanged: () => this.#update(() => undefined),
      onDelayed: (error) => this.#update((query) => query.interrupt(error)),
    });
    this.#socket = this.#open();
  }

  /** Keeps the result of a SELECT current. Subscriptions that are made in one tick get their first rows together. */
  subscribe<R = TypedRow>(sql: string, params: readonly Parameter[], options: { typed: true }): Subscription<R>;
  subscribe<R = Row>(sql: string, params?: readonly Parameter[], options?: SubscribeOptions): Subscription<R>;
  subscribe<R>(sql: string, params: readonly Parameter[] = [], { typed = false }: SubscribeOptions = {}) {
    return this.#add<R>(new Query({ query: wellFormed(sql), params: encodeParams(params) }, typed));
  }

  /** Subscribes to the result of a function. Its rows are typed, and show the optimistic updates of mutations. */
  watch<N extends NameOf<F>>(name: N, args: F[N]["args"]): Subscription<F[N]["row"]> {
    const overlay = new Overlay(args, () => this.#mutations.updatesOf(name));
    return this.#add(new Query(encodeCall(name, args), true, overlay));
  }

  /** Calls a function once, and returns its rows. It neither repeats the call nor waits for mutations. */
  async call<N extends NameOf<F>>(name: N, args: F[N]["args"]): Promise<F[N]["row"][]> {
    return this.#calls.once(encodeCall(name, args));
  }

  /**
   * Calls a function that writes, after this client's earlier mutations. The call is repeated until it has an answer,
   * and takes effect once. Resolves to its rows when the subscriptions show its commit. After a rejection it has had no
   * effect, unless the error's code is 08007.
   */
  async mutate<N extends NameOf<F>>(
    name: N,
    args: F[N]["args"],
    { optimistic }: MutateOptions<F> = {},
  ): Promise<F[N]["row"][]> {
    return this.#mutations.add(encodeCall(name, args), optimistic as Updates | undefined);
  }

  /**
   * Resolves when each subscription has failed, or shows every write that was acknowledged before this call. It waits
   * through reconnects, and rejects if the login is refused or the client is closed.
   */
  sync(): Promise<void> {
    return this.#sync().done;
  }

  /** Closes the connection and all subscriptions, without calling their listeners. Unanswered calls are rejected. */
  close() {
    for (const query of this.#queries) query.removeListeners();
    this.#end(new LiveError({ code: CONNECTION_CLOSED, message: "the client is closed" }));
  }

  #add<R>(query: Query): Subscription<R> {
    this.#queries.add(query);
    this.#scheduleFlush();
    return {
      get result() {
        return query.result as Result<R>;
      },
      listen: (listener) => query.listen((result) => listener(result as Result<R>)),
      close: () => {
        query.removeListeners();
        this.#remove(query);
      },
    };
  }

  #sync(): Sync {
    this.#scheduleFlush();
    return this.#syncs.add([...this.#queries]);
  }

  #open(): Socket {
    return new Socket(this.#options, {
      onReply: (reply) => this.#receive(reply),
      onLost: (error, retryMs) => {
        this.#reconnect(retryMs);
        this.#update((query) => query.interrupt(error));
      },
      onRefused: (error) => {
        if (typeof this.#options.token === "function") {
          this.#reconnect(REFUSAL_RETRY_MS);
          this.#syncs.reject(error);
          this.#update((query) => query.fail(error));
        } else {
          this.#end(error);
        }
      },
    });
  }

  #reconnect(retryMs: number) {
    for (const query of this.#queries) query.disconnected();
    this.#syncs.disconnected();
    this.#backoff.schedule(retryMs, () => (this.#socket = this.#open()));
  }

  #end(reason: LiveError) {
    this.#endReason = reason;
    this.#socket.close();
    this.#backoff.cancel();
    this.#calls.close(reason);
    this.#syncs.reject(reason);
    this.#update((query) => this.#fail(query, reason));
  }

  #scheduleFlush() {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    queueMicrotask(() => {
      this.#isFlushScheduled = false;
      if (this.#endReason) this.#end(this.#endReason);
      else if (this.#socket.isReady) this.#flush();
    });
  }

  #flush() {
    const unsent = [...this.#queries].filter((query) => query.isUnsent);
    const requests = unsent.flatMap((query) => {
      const request = query.request(++this.#lastId);
      if (requestBytes(request) <= SUBSCRIBE_BYTES_MAX) return [request];
      const message = "a query with its parameters can have at most 256 KiB";
      this.#fail(query, new LiveError({ code: LIMIT_EXCEEDED, message }));
      return [];
    });
    for (const message of subscribeMessages(requests)) this.#socket.send(message);
    const id = this.#syncs.nextRequest();
    if (id !== undefined) this.#socket.send({ type: "sync", id });
    for (const query of unsent) query.notify();
  }

  #receive(reply: Reply) {
    const query = "id" in reply ? [...this.#queries].find(({ id }) => id === reply.id) : undefined;
    switch (reply.type) {
      case "ready":
        this.#scheduleFlush();
        break;
      case "heartbeat":
        this.#backoff.succeeded();
        break;
      case "progress":
        this.#backoff.succeeded();
        this.#progress(reply.timestamp, reply.synced);
        break;
      case "start":
        query?.start(reply);
        break;
      case "changes":
        query?.collect(reply.changes);
        if (query) this.#checkLimit(query);
        break;
      case "failure":
        if (query) this.#failure(query, new LiveError(reply.error), reply.retry_ms);
    }
    query?.notify();
  }

  #progress(timestamp: string, synced?: number[]) {
    if (synced) {
      this.#syncs.answered(synced);
      this.#scheduleFlush();
    }
    if (this.#mutations.holdsProgress || [...this.#queries].some((query) => query.isBehind)) return;
    this.#mutations.dropCommittedUpdates();
    this.#update((query) => {
      query.publish(timestamp);
      this.#checkLimit(query);
    });
    this.#syncs.published();
  }

  #failure(query: Query, error: LiveError, retryMs?: number) {
    if (retryMs === undefined) {
      this.#fail(query, error);
      return;
    }
    query.retryLater(error, retryMs, () => this.#scheduleFlush());
    if (query.isBehind) this.#update((each) => each.interrupt(error));
    else this.#requestProgress();
  }

  #checkLimit(query: Query) {
    const limit = this.#options.resultLimit;
    if (limit && query.exceeds(limit)) this.#fail(query, new ResultTooLargeError());
  }

  #fail(query: Query, error: LiveError) {
    this.#remove(query);
    query.fail(error);
  }

  #remove(query: Query) {
    if (!this.#queries.delete(query)) return;
    if (query.id !== undefined) this.#socket.send({ type: "unsubscribe", ids: [query.id] });
    if (query.isBehind || query.isLoading) this.#requestProgress();
    query.end();
  }

  /** For results and syncs that have waited for a query in vain. An idle socket may get no progress for a long time. */
  #requestProgress() {
    if (this.#socket.isReady) this.sync().catch(() => undefined);
  }

  /** Changes all results before the first listener runs, because a listener may read any of them. */
  #update(change: (query: Query) => void) {
    const queries = [...this.#queries];
    for (const query of queries) change(query);
    for (const query of queries) query.notify();
  }
}
