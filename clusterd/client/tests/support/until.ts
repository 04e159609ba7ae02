import { setTimeout } from "node:timers/promises";

export const DEADLINE_MS = 30_000;

/** Waits for a condition, and returns how many milliseconds that took. */
export async function until(what: string, condition: () => boolean | Promise<boolean>): Promise<number> {
  const start = performance.now();
  while (!(await condition())) {
    if (performance.now() - start > DEADLINE_MS) throw new Error(`timed out waiting until ${what}`);
    await setTimeout(40);
  }
  return Math.round(performance.now() - start);
}
