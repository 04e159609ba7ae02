import type { Query } from "./query.js";

interface Call {
  /** The subscriptions at the time of the call. The server does not wait for their first rows, so the client does. */
  queries: Query[];
  resolve(): void;
  reject(error: Error): void;
}

export interface Sync {
  readonly done: Promise<void>;
  /** Whether the last progress message of the current socket includes the writes from before the call. */
  isAnswered(): boolean;
}

/** The unfinished calls of `sync()`. They share requests, one at a time, so no number of calls overloads the server. */
export class Syncs {
  #unsent: Call[] = [];
  #sent: Call[] = [];
  #sentId = 0;
  /** The server has answered these, but the client may not have published that progress. */
  #answered: Call[] = [];

  add(queries: Query[]): Sync {
    let call: Call;
    const done = new Promise<void>((resolve, reject) => this.#unsent.push((call = { queries, resolve, reject })));
    return { done, isAnswered: () => this.#answered.includes(call) };
  }

  /** Returns the id of the request to send now, if one is due. */
  nextRequest(): number | undefined {
    if (this.#sent.length > 0 || this.#unsent.length === 0) return undefined;
    this.#sent = this.#unsent.splice(0);
    return ++this.#sentId;
  }

  answered(ids: number[]) {
    if (ids.includes(this.#sentId)) this.#answered = this.#answered.concat(this.#sent.splice(0));
  }

  /** The results now are those of the last progress message. */
  published() {
    for (const call of this.#answered.splice(0)) {
      if (call.queries.some((query) => query.isLoading)) this.#answered.push(call);
      else call.resolve();
    }
  }

  disconnected() {
    this.#unsent = [...this.#answered.splice(0), ...this.#sent.splice(0), ...this.#unsent];
  }

  reject(error: Error) {
    this.disconnected();
    for (const call of this.#unsent.splice(0)) call.reject(error);
  }
}
