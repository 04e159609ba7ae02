import { Backoff } from "./backoff.js";
import { CONNECTION_FAILURE, LiveError, OUTCOME_UNKNOWN } from "./error.js";
import { currentToken, type Options } from "./options.js";
import type { CallAnswer, CallRequest, FunctionCall } from "./protocol.js";
import { rowDecoder, type TypedRow } from "./values.js";

/** A node or a proxy may fall silent without closing the connection. Three times the `statement_timeout` of a JWT. */
const ATTEMPT_MS_MAX = 30_000;
/** Far below the hour for which the server remembers an idempotency key. */
const RETRIES_MS_MAX = 5 * 60_000;
const TOO_MANY_REQUESTS = 429;
const TRANSIENT_STATUSES = [408, TOO_MANY_REQUESTS, 502, 503, 504];
/** A lost connection, a conflict or an unknown outcome, and a node that starts or stops. */
const TRANSIENT_CODES = /^(080|40|57P0)/;
/** After a refused login or a time-out, the server has not found out whether an earlier attempt has committed. */
const INCONCLUSIVE_CODES = /^(28|57)/;

type Outcome =
  | { kind: "answered"; rows: TypedRow[] }
  | { kind: "refused"; error: LiveError }
  | { kind: "transient"; error: LiveError; retryMs: number; mayHaveCommitted: boolean };

/** The requests of a client to POST /call. */
export class Calls {
  readonly #options: Options;
  readonly #url: URL;
  /** Ends each request and each pause that is under way. */
  readonly #interrupts = new Set<(reason: LiveError) => void>();
  #endReason?: LiveError;

  constructor(options: Options) {
    this.#options = options;
    this.#url = new URL("call", options.url.replace(/^ws/, "http"));
  }

  async once(call: FunctionCall): Promise<TypedRow[]> {
    if (this.#endReason) throw this.#endReason;
    const outcome = await this.#attempt(call);
    if (outcome.kind !== "answered") throw outcome.error;
    return outcome.rows;
  }

  /** Repeats a call under one idempotency key until it has an answer. */
  async withRetries(call: FunctionCall, onRetry: (error: LiveError) => void): Promise<TypedRow[]> {
    const request = { ...call, idempotency_key: randomKey() };
    // This clock also runs while the computer sleeps, after which the server may have forgotten the key.
    const deadlineMs = Date.now() + RETRIES_MS_MAX;
    const backoff = new Backoff();
    let mayHaveCommitted = false;
    let error = this.#endReason;
    while (!error) {
      const outcome = await this.#attempt(request, ATTEMPT_MS_MAX);
      if (outcome.kind === "answered") return outcome.rows;
      if (outcome.kind === "refused") {
        const { code } = (error = outcome.error);
        if (code !== undefined && !INCONCLUSIVE_CODES.test(code)) throw error;
        break;
      }
      mayHaveCommitted ||= outcome.mayHaveCommitted;
      onRetry(outcome.error);
      await this.#pause(backoff, Math.min(outcome.retryMs, RETRIES_MS_MAX));
      error = this.#endReason ?? (Date.now() < deadlineMs ? undefined : outcome.error);
    }
    if (!mayHaveCommitted) throw error;
    const message = `it is unknown whether ${call.function} has taken effect: ${error.message}`;
    throw new LiveError({ code: OUTCOME_UNKNOWN, message }, { cause: error });
  }

  close(reason: LiveError) {
    this.#endReason = reason;
    for (const interrupt of this.#interrupts) interrupt(reason);
  }

  async #pause(backoff: Backoff, delayMsMin: number) {
    if (this.#endReason) return;
    await this.#interruptible<undefined>((finish) => backoff.schedule(delayMsMin, () => finish(undefined)));
    backoff.cancel();
  }

  async #attempt(request: CallRequest, timeoutMs?: number): Promise<Outcome> {
    const abort = new AbortController();
    let timer: ReturnType<typeof setTimeout> | undefined;
    const outcome = await this.#interruptible<Outcome>((finish) => {
      if (timeoutMs) timer = setTimeout(() => finish(lost("the server does not answer")), timeoutMs);
      this.#post(request, abort.signal).then(finish, (cause: unknown) =>
        finish(lost(`could not call the server: ${String(cause)}`, { cause })),
      );
    });
    clearTimeout(timer);
    abort.abort();
    return outcome instanceof LiveError ? transient(outcome) : outcome;
  }

  /** Resolves to what `start` finishes with, or earlier to the reason for which the client has ended. */
  #interruptible<T>(start: (finish: (value: T) => void) => void): Promise<T | LiveError> {
    return new Promise((resolve) => {
      const finish = (value: T | LiveError) => {
        this.#interrupts.delete(finish);
        resolve(value);
      };
      this.#interrupts.add(finish);
      start(finish);
    });
  }

  async #post(request: CallRequest, signal: AbortSignal): Promise<Outcome> {
    const token = await currentToken(this.#options);
    const response = await fetch(this.#url, {
      method: "POST",
      headers: { "content-type": "application/json", ...(token !== undefined && { authorization: `Bearer ${token}` }) },
      body: JSON.stringify({ ...request, database: this.#options.database }),
      signal,
    });
    return outcomeOf(response);
  }
}

async function outcomeOf(response: Response): Promise<Outcome> {
  const { status, headers } = response;
  const isJson = headers.get("content-type")?.includes("json");
  const answer = isJson ? ((await response.json()) as CallAnswer) : {};
  if (answer.results) {
    const [{ columns, rows }] = answer.results;
    return { kind: "answered", rows: rows.map(rowDecoder(columns, true)) };
  }
  const error = new LiveError(answer.error ?? { message: `the server answers with status ${status}` });
  if (!TRANSIENT_STATUSES.includes(status) && !TRANSIENT_CODES.test(error.code ?? ""))
    return { kind: "refused", error };
  const retryMs = 1000 * (Number(headers.get("retry-after")) || 0);
  return { kind: "transient", error, retryMs, mayHaveCommitted: status !== TOO_MANY_REQUESTS };
}

const transient = (error: LiveError): Outcome => ({ kind: "transient", error, retryMs: 0, mayHaveCommitted: true });

function lost(message: string, options?: { cause: unknown }) {
  return transient(new LiveError({ code: CONNECTION_FAILURE, message }, options));
}

/** A page without TLS has no `crypto.randomUUID`. */
function randomKey() {
  return Array.from(crypto.getRandomValues(new Uint32Array(4)), (word) => word.toString(16)).join("-");
}
