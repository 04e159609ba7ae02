import type { ResultLimit } from "./options.js";
import { rowOrder, type Comparator } from "./order.js";
import type { Change, Column, ColumnOrder } from "./protocol.js";
import type { Entry } from "./result.js";

/** The sorted rows of a subscription, and the changes that wait for a progress message. */
export class RowSet {
  readonly #current = new Multiset();
  #sorted: readonly Entry[] = [];
  #pending = new Multiset();
  /** Whether the pending changes are a whole result, which replaces the rows. */
  #isSnapshot = true;

  constructor(
    readonly columns: readonly Column[],
    readonly order: readonly ColumnOrder[],
  ) {}

  get entries(): readonly Entry[] {
    return this.#sorted;
  }

  /** Discards the pending changes. Unless `resumed`, the next ones replace the rows. */
  restart(resumed: boolean) {
    this.#pending = new Multiset();
    this.#isSnapshot = !resumed;
  }

  collect(changes: Change[]) {
    for (const { row, diff } of changes) this.#pending.add({ key: JSON.stringify(row), values: row, copies: diff });
  }

  /** An update of every row has twice as many changes as there are rows. */
  exceeds(limit: ResultLimit) {
    return this.#current.exceeds(limit, 1) || this.#pending.exceeds(limit, this.#isSnapshot ? 1 : 2);
  }

  /** Applies the pending changes, and returns the difference that they have made. */
  apply(): Entry[] {
    const pending = this.#pending;
    if (this.#isSnapshot) for (const entry of this.#sorted) pending.add({ ...entry, copies: -entry.copies });
    this.restart(true);
    const changes = pending.entries();
    if (changes.length === 0) return changes;

    for (const change of changes) this.#current.add(change);
    const compareRows = rowOrder(this.columns, this.order);
    this.#sorted = insertSorted(
      this.#sorted.filter(({ key }) => !pending.get(key)),
      changes.flatMap(({ key }) => this.#current.get(key) ?? []),
      (a, b) => compareRows(a.values, b.values),
    );
    return changes;
  }
}

class Multiset {
  readonly #entries = new Map<string, Entry>();
  #characters = 0;

  get(key: string) {
    return this.#entries.get(key);
  }

  entries() {
    return [...this.#entries.values()];
  }

  add(change: Entry) {
    const before = this.get(change.key);
    const copies = (before?.copies ?? 0) + change.copies;
    const length = change.values.reduce((total, value) => total + (value?.length ?? 0), 0);
    this.#characters += length * (Number(copies !== 0) - Number(before !== undefined));
    if (copies === 0) this.#entries.delete(change.key);
    else this.#entries.set(change.key, { ...(before ?? change), copies });
  }

  exceeds({ rows, characters }: ResultLimit, factor: number) {
    return this.#entries.size > factor * rows || this.#characters > factor * characters;
  }
}

/** Uses binary search, so that a small change of a large result parses few values. */
function insertSorted<T>(sorted: T[], added: T[], compare: Comparator<T>): T[] {
  const pieces: T[][] = [];
  let copied = 0;
  for (const item of added.sort(compare)) {
    let [low, high] = [copied, sorted.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (compare(sorted[middle] as T, item) <= 0) low = middle + 1;
      else high = middle;
    }
    pieces.push(sorted.slice(copied, low), [item]);
    copied = low;
  }
  return [...pieces, sorted.slice(copied)].flat();
}
