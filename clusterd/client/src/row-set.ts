import type { ResultLimit } from "./options.js";
import { compareKeys, rowOrder, type Comparator } from "./order.js";
import type { Change, Column, ColumnOrder } from "./protocol.js";
import type { Entry } from "./result.js";

/** The copies of a row that have one sort key. Its `key` consists of the sort key and the `rowKey`. */
interface Run extends Entry {
  readonly sortKey: string;
  readonly rowKey: string;
}

/**
 * The sorted rows of a subscription, and the changes that wait for a progress message.
 *
 * The server tells equal rows with different sort keys apart, and may change the keys of all rows for one new row.
 * Only `runs` shows that. Entries and changes go by the values, so a row that has only moved stays the same object.
 */
export class RowSet {
  readonly #runs = new Multiset<Run>();
  readonly #distinct = new Multiset<Entry>();
  #sortedRuns: readonly Run[] = [];
  #sortedEntries: readonly Entry[] = [];
  #pending = new Multiset<Run>();
  /** Whether the pending changes are a whole result, which replaces the rows. */
  #isSnapshot = true;

  constructor(
    readonly columns: readonly Column[],
    readonly order: readonly ColumnOrder[],
  ) {}

  /** All rows in their order. The list stays the same object until a row changes or moves. */
  get runs(): readonly Entry[] {
    return this.#sortedRuns;
  }

  /** The distinct rows, each at the place of its first copy. */
  get entries(): readonly Entry[] {
    return this.#sortedEntries;
  }

  /** Discards the pending changes. Unless `resumed`, the next ones replace the rows. */
  restart(resumed: boolean) {
    this.#pending = new Multiset();
    this.#isSnapshot = !resumed;
  }

  collect(changes: Change[]) {
    for (const { row, diff, key: sortKey = "" } of changes) {
      const rowKey = JSON.stringify(row);
      this.#pending.add({ key: sortKey + rowKey, sortKey, rowKey, values: row, copies: diff });
    }
  }

  /** An update of every row has twice as many changes as there are rows. */
  exceeds(limit: ResultLimit) {
    return this.#runs.exceeds(limit, 1) || this.#pending.exceeds(limit, this.#isSnapshot ? 1 : 2);
  }

  /** Applies the pending changes, and returns the difference that they have made to the entries. */
  apply(): Entry[] {
    const pending = this.#pending;
    if (this.#isSnapshot) for (const run of this.#sortedRuns) pending.add({ ...run, copies: -run.copies });
    this.restart(true);
    const changedRuns = pending.entries();
    if (changedRuns.length === 0) return [];

    const difference = new Multiset<Entry>();
    for (const { rowKey, values, copies } of changedRuns) difference.add({ key: rowKey, values, copies });
    const changes = difference.entries();
    for (const change of changes) this.#distinct.add(change);
    // The object of a row is cached by its list of values, so runs share the list of their entry.
    for (const run of changedRuns) this.#runs.add({ ...run, values: (this.#distinct.get(run.rowKey) ?? run).values });

    const compareRows = rowOrder(this.columns, this.order);
    this.#sortedRuns = insertSorted(
      this.#sortedRuns.filter(({ key }) => !pending.get(key)),
      changedRuns.flatMap(({ key }) => this.#runs.get(key) ?? []),
      (a, b) => compareKeys(a.sortKey, b.sortKey) || compareRows(a.values, b.values),
    );
    this.#sortedEntries = [...new Set(this.#sortedRuns.flatMap(({ rowKey }) => this.#distinct.get(rowKey) ?? []))];
    return changes;
  }
}

class Multiset<E extends Entry> {
  readonly #entries = new Map<string, E>();
  #characters = 0;

  get(key: string) {
    return this.#entries.get(key);
  }

  entries() {
    return [...this.#entries.values()];
  }

  add(change: E) {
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
