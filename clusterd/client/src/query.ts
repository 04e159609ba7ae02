import { Backoff } from "./backoff.js";
import type { LiveError } from "./error.js";
import type { ResultLimit } from "./options.js";
import type { Change, Start, SubscriptionRequest, Value } from "./protocol.js";
import { LOADING, withRows, type Result } from "./result.js";
import { RowSet } from "./row-set.js";

/** After so many retries a query gives up its old rows, so that the other results can advance. It still retries. */
const RETRIES_WITH_ROWS_MAX = 2;

type State =
  | { phase: "unsent" | "backoff" | "ended"; id?: undefined }
  | { phase: "sent"; id: number }
  | { phase: "started"; id: number; rows: RowSet; token: string };

/** One subscription, across sockets. Its listeners learn of a new result only at `notify`. */
export class Query {
  readonly #sql: string;
  readonly #params: Value[];
  readonly #listeners = new Set<(result: Result) => void>();
  readonly #backoff = new Backoff();
  #state: State = { phase: "unsent" };
  /** The rows of the result. They keep their own token, because a later `start` may never reach a progress message. */
  #published?: { rows: RowSet; resume: SubscriptionRequest["resume"] };
  #result: Result = LOADING;
  #notified: Result = LOADING;

  constructor(sql: string, params: Value[]) {
    this.#sql = sql;
    this.#params = params;
  }

  get result() {
    return this.#result;
  }

  /** Its id on the current socket. */
  get id() {
    return this.#state.id;
  }

  get isUnsent() {
    return this.#state.phase === "unsent";
  }

  get isLoading() {
    return this.#result.status === "loading" && this.#state.phase !== "ended";
  }

  /** Whether it shows rows that the next progress message would leave at an older timestamp. */
  get isBehind() {
    return this.#published !== undefined && this.#state.phase !== "started";
  }

  exceeds(limit: ResultLimit) {
    return this.#state.phase === "started" && this.#state.rows.exceeds(limit);
  }

  request(id: number): SubscriptionRequest {
    this.#state = { phase: "sent", id };
    return { id, query: this.#sql, params: this.#params, resume: this.#published?.resume };
  }

  start({ id, columns, order, resumed, token }: Start) {
    const old = this.#published?.rows;
    const hasSameShape = JSON.stringify([old?.columns, old?.order]) === JSON.stringify([columns, order]);
    const rows = old && (resumed || hasSameShape) ? old : new RowSet(columns, order);
    rows.restart(resumed);
    this.#state = { phase: "started", id, rows, token };
  }

  collect(changes: Change[]) {
    if (this.#state.phase === "started") this.#state.rows.collect(changes);
  }

  /** Applies the collected changes. A result that is unchanged stays the same object. */
  publish(timestamp: string) {
    if (this.#state.phase !== "started") return;
    const { rows, token } = this.#state;
    const changes = rows.apply();
    const { columns, order, entries } = rows;
    if (changes.length > 0 || this.#result.status !== "live" || rows !== this.#published?.rows)
      this.#result = withRows({ status: "live", columns, order, entries, changes });
    this.#published = { rows, resume: { token, timestamp } };
    this.#backoff.succeeded();
  }

  /** Marks its rows as stale. A result without rows only gets the error. */
  interrupt(error: LiveError) {
    const { status, columns, order, entries } = this.#result;
    if (status === "failed" || this.#result.error?.message === error.message) return;
    const fields = { error, columns, order, entries, changes: [] };
    this.#result = withRows({ ...fields, status: status === "live" ? "stale" : status });
  }

  /** Discards its rows: they would fall behind the other results, and the user may have lost the right to them. */
  fail(error: LiveError) {
    this.#published = undefined;
    this.#result = { ...LOADING, status: "failed", error };
  }

  /** Calls `onDue` when the query should be sent again. */
  retryLater(error: LiveError, retryMs: number, onDue: () => void) {
    if (this.#backoff.failures < RETRIES_WITH_ROWS_MAX) this.interrupt(error);
    else this.fail(error);
    this.#state = { phase: "backoff" };
    this.#backoff.schedule(retryMs, () => {
      this.#state = { phase: "unsent" };
      onDue();
    });
  }

  disconnected() {
    this.#backoff.cancel();
    this.#state = { phase: "unsent" };
  }

  end() {
    this.#backoff.cancel();
    this.#state = { phase: "ended" };
  }

  listen(listener: (result: Result) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  removeListeners() {
    this.#listeners.clear();
  }

  notify() {
    if (this.#notified === this.#result) return;
    this.#notified = this.#result;
    for (const listener of [...this.#listeners]) {
      try {
        if (this.#listeners.has(listener)) listener(this.#result);
      } catch (error) {
        // Report it as uncaught, but let the other listeners run: they would show an older timestamp otherwise.
        queueMicrotask(() => {
          throw error;
        });
      }
    }
  }
}
