import { reportUncaught } from "./error.js";
import { LOADING, type Result } from "./result.js";

export type Update = (rows: readonly unknown[], args: object) => readonly unknown[];

/** Lays the optimistic updates of mutations over the server's results for one subscription. */
export class Overlay {
  readonly #args: object;
  readonly #currentUpdates: () => Update[];
  #last: { base: Result<unknown>; updates: Update[]; shown: Result<unknown> };

  constructor(args: object, currentUpdates: () => Update[]) {
    this.#args = args;
    this.#currentUpdates = currentUpdates;
    this.#last = { base: LOADING, updates: [], shown: LOADING };
  }

  /** Returns the same object until the server's result or the updated rows change. */
  over(base: Result<unknown>): Result<unknown> {
    if (base.status === "loading" || base.status === "failed") return base;
    const [last, updates] = [this.#last, this.#currentUpdates()];
    if (base === last.base && haveSameItems(updates, last.updates)) return last.shown;
    const rows = updates.reduce((rows, update) => this.#apply(update, rows), base.rows);
    let { shown } = last;
    if (base !== last.base) shown = { ...base, rows };
    // The listeners have already got the changes of this base.
    else if (!haveSameItems(rows, shown.rows)) shown = { ...base, rows, changes: [] };
    this.#last = { base, updates, shown };
    return shown;
  }

  #apply(update: Update, rows: readonly unknown[]) {
    try {
      return [...update(rows, this.#args)];
    } catch (error) {
      reportUncaught(error);
      return rows;
    }
  }
}

function haveSameItems(a: readonly unknown[], b: readonly unknown[]) {
  return a.length === b.length && a.every((item, at) => item === b[at]);
}
