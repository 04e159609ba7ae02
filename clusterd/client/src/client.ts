// All results that have rows are at one timestamp. So while a query with rows is not running on the current socket,
// the client passes over progress messages: the other queries go on collecting changes, and all rows are marked stale.
import { Backoff } from "./backoff.js";
import { CONNECTION_CLOSED, LIMIT_EXCEEDED, LiveError, ResultTooLargeError } from "./error.js";
import type { Options } from "./options.js";
import { encodeParams, requestBytes, SUBSCRIBE_BYTES_MAX, subscribeMessages, wellFormed } from "./protocol.js";
import type { Param, Reply } from "./protocol.js";
import { Query } from "./query.js";
import type { Result, Row } from "./result.js";
import { Socket } from "./socket.js";
import { Syncs } from "./syncs.js";

/** A node slows down all logins from an address with many failed ones. */
const REFUSAL_RETRY_MS = 5000;

export interface Subscription<R = Row> {
  readonly result: Result<R>;
  /** Calls the listener with each later result. Returns the function that removes it. */
  listen(listener: (result: Result<R>) => void): () => void;
  close(): void;
}

/** Returns at once. The client connects in the background, and again whenever its connection breaks. */
export function connect(options: Options): Client {
  const url = new URL(options.url, typeof location === "undefined" ? undefined : location.href);
  if (!/^(http|ws)s?:$/.test(url.protocol)) throw new TypeError(`${options.url} is not the address of a WebSocket`);
  return new Client({ ...options, url: url.href.replace(/^http/, "ws") });
}

export class Client {
  readonly #options: Options;
  readonly #queries = new Set<Query>();
  readonly #syncs = new Syncs();
  readonly #backoff = new Backoff();
  #socket: Socket;
  #lastId = 0;
  #isFlushScheduled = false;
  /** Set when the client has ended for good. */
  #endReason?: LiveError;

  constructor(options: Options) {
    this.#options = options;
    this.#socket = this.#open();
  }

  /** Keeps the result of a SELECT current. Subscriptions that are made in one tick get their first rows together. */
  subscribe<R = Row>(sql: string, params: readonly Param[] = []): Subscription<R> {
    const query = new Query(wellFormed(sql), encodeParams(params));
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

  /**
   * Resolves when each subscription has failed, or shows every write that was acknowledged before this call. It waits
   * through reconnects, and rejects if the login is refused or the client is closed.
   */
  sync(): Promise<void> {
    this.#scheduleFlush();
    return this.#syncs.add([...this.#queries]);
  }

  /** Closes the connection and all subscriptions, without calling their listeners. */
  close() {
    for (const query of this.#queries) query.removeListeners();
    this.#end(new LiveError({ code: CONNECTION_CLOSED, message: "the client is closed" }));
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
    if ([...this.#queries].some((query) => query.isBehind)) return;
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
