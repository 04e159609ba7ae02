import { Backoff } from "./backoff.js";
import { reportUncaught, type LiveError } from "./error.js";
import type { ResultLimit } from "./options.js";
import type { Overlay } from "./overlay.js";
import type { Change, Source, Start, SubscriptionRequest } from "./protocol.js";
import { LOADING, withRows, type Entry, type Result } from "./result.js";
import { RowSet } from "./row-set.js";
import { rowDecoder } from "./values.js";

/** After so many retries a query gives up its old rows, so that the other results can advance. It still retries. */
const RETRIES_WITH_ROWS_MAX = 2;

type Listener = (result: Result<unknown>) => void;

type State =
  | { phase: "unsent" | "backoff" | "ended"; id?: undefined }
  | { phase: "sent"; id: number }
  | { phase: "started"; id: number; rows: RowSet; token: string };

/** One subscription, across sockets. Its listeners learn of a new result only at `notify`. */
export class Query {
  readonly #source: Source;
  readonly #isTyped: boolean;
  readonly #overlay?: Overlay;
  readonly #listeners = new Set<Listener>();
  readonly #backoff = new Backoff();
  #state: State = { phase: "unsent" };
  /** The rows of the result. They keep their own token, because a later `start` may never reach a progress message. */
  #published?: { rows: RowSet; runs: readonly Entry[]; resume: SubscriptionRequest["resume"] };
  /** The server's result, without optimistic updates. */
  #result: Result<unknown> = LOADING;
  #notified: Result<unknown> = LOADING;

  constructor(source: Source, isTyped: boolean, overlay?: Overlay) {
    this.#source = source;
    this.#isTyped = isTyped;
    this.#overlay = overlay;
  }

  get result() {
    return this.#overlay?.over(this.#result) ?? this.#result;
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
    return { id, ...this.#source, sort_keys: true, resume: this.#published?.resume };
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
    const isSame = this.#result.status === "live" && rows.runs === this.#published?.runs;
    this.#published = { rows, runs: rows.runs, resume: { token, timestamp } };
    if (!isSame) this.#setResult(rows, { status: "live", changes });
    this.#backoff.succeeded();
  }

  /** Marks its rows as stale. A result without rows only gets the error. */
  interrupt(error: LiveError) {
    if (this.#result.status === "failed" || this.#result.error?.message === error.message) return;
    if (this.#published) this.#setResult(this.#published.rows, { status: "stale", error, changes: [] });
    else this.#result = { ...LOADING, error };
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

  listen(listener: Listener): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  removeListeners() {
    this.#listeners.clear();
  }

  notify() {
    const { result } = this;
    if (this.#notified === result) return;
    this.#notified = result;
    for (const listener of [...this.#listeners]) {
      try {
        if (this.#listeners.has(listener)) listener(result);
      } catch (error) {
        // The other listeners must run: they would show an older timestamp otherwise.
        reportUncaught(error);
      }
    }
  }

  #setResult({ columns, order, entries, runs }: RowSet, fields: Pick<Result, "status" | "error" | "changes">) {
    this.#result = withRows({ ...fields, columns, order, entries }, runs, rowDecoder(columns, this.#isTyped));
  }
}
