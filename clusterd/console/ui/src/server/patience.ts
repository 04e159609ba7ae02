/** A node sends a heartbeat every 2 s. */
export const SILENCE_MS = 5000;
/** Giving up a pinned socket costs its transaction, so its node gets more time. */
const PINNED_SILENCE_MS = 15_000;
const SILENCE_MS_MAX = 300_000;
const MEMORY_MS = 600_000;

/**
 * How long a socket may be silent. A browser shows nothing of a message until it is complete, so a large one on a slow
 * link looks like silence. Each socket that is given up doubles the time, until it has not been needed for a while.
 */
export class Patience {
  private factor = 1;
  private neededAtMs = 0;

  limitMs(pinned: boolean) {
    return Math.min((pinned ? PINNED_SILENCE_MS : SILENCE_MS) * this.factor, SILENCE_MS_MAX);
  }

  gaveUp(nowMs: number) {
    this.factor *= 2;
    this.neededAtMs = nowMs;
  }

  heard(silenceMs: number, nowMs: number) {
    if (silenceMs >= SILENCE_MS) this.neededAtMs = nowMs;
    else if (nowMs - this.neededAtMs > MEMORY_MS) this.factor = 1;
  }
}
