const FIRST_DELAY_MS_MAX = 250;
const DELAY_MS_MAX = 10_000;

/** A timer for retries. Its delays grow, and are random so that the clients of a failed node do not return together. */
export class Backoff {
  #failures = 0;
  #timer?: ReturnType<typeof setTimeout>;

  /** The number of retries since the last success. */
  get failures() {
    return this.#failures;
  }

  schedule(delayMsMin: number, retry: () => void) {
    const rangeMs = Math.min(FIRST_DELAY_MS_MAX * 2 ** this.#failures++, DELAY_MS_MAX);
    this.#timer = setTimeout(retry, delayMsMin + Math.random() * rangeMs);
  }

  cancel() {
    clearTimeout(this.#timer);
  }

  succeeded() {
    this.#failures = 0;
  }
}
