// The rows of a subscription. Changes are collected, and applied together at a progress message, so the table only
// ever shows a state that the relation has had.
//
// An update arrives as a removal and an addition. If they are the only ones with their first value, or the result has
// one row, they are shown as one changed row: otherwise a busy aggregate would be mostly struck-out lines.
import { groupBy } from "../../lib/values";
import type { Change, Row } from "../../server/protocol";

export const ROWS_MAX = 10_000;
const BYTES_MAX = 16 * 2 ** 20;
const LOG_ENTRIES_MAX = 50;
const REMOVED_ROWS_MAX = 100;
export const MARK_MS = 2000;

export interface Entry {
  key: string;
  row: Row;
  copies: number;
  mark?: { kind: "added" | "removed" | "changed"; atMs: number; before?: Row };
}

/** Rows with their numbers of copies, and their approximate size. */
class Multiset {
  readonly entries = new Map<string, Entry>();
  private bytes = 0;

  add(change: Entry) {
    const before = this.entries.get(change.key)?.copies ?? 0;
    const copies = before + change.copies;
    const size = change.row.reduce((total, value) => total + (value?.length ?? 0), 0);
    this.bytes += size * (Number(copies !== 0) - Number(before !== 0));
    if (copies === 0) this.entries.delete(change.key);
    else this.entries.set(change.key, { ...change, copies });
  }

  exceeds(factor: number) {
    return this.entries.size > factor * ROWS_MAX || this.bytes > factor * BYTES_MAX;
  }
}

export class Collection {
  /** Whether the initial rows have arrived. */
  ready = false;
  /** The latest changes first. */
  log: (Entry & { atMs: number })[] = [];
  private readonly current = new Multiset();
  private pending = new Multiset();
  private removed: Entry[] = [];

  /** An update of every row has twice as many changes as there are rows. */
  get isTooLarge() {
    return this.current.exceeds(1) || this.pending.exceeds(this.ready ? 2 : 1);
  }

  collect(changes: Change[]) {
    for (const { key, row, diff } of changes) this.pending.add({ key: key ?? JSON.stringify(row), row, copies: diff });
  }

  apply(atMs: number) {
    const changes = [...this.pending.entries.values()];
    this.pending = new Multiset();
    if (!this.ready) {
      for (const change of changes) this.current.add(change);
      this.ready = true;
      return;
    }
    const isSingle = this.current.entries.size === 1 && changes.length === 2;
    const logged: Entry[] = [];
    for (const group of groupBy(changes, ({ row }) => (isSingle ? null : row[0])).values()) {
      this.applyGroup(
        group.sort((a, b) => a.copies - b.copies),
        atMs,
      );
      logged.push(...group.slice(0, LOG_ENTRIES_MAX - logged.length));
    }
    this.log = [...logged.map((change) => ({ ...change, atMs })), ...this.log].slice(0, LOG_ENTRIES_MAX);
    this.removed = this.removed.slice(-REMOVED_ROWS_MAX).filter(({ key }) => !this.current.entries.has(key));
  }

  /** The rows, and with no copies those that were just removed. */
  entries(nowMs: number): Entry[] {
    const isFresh = ({ mark }: Entry) => mark !== undefined && nowMs - mark.atMs < MARK_MS;
    const present = [...this.current.entries.values()].map((entry) =>
      isFresh(entry) ? entry : { ...entry, mark: undefined },
    );
    return [...this.removed.filter(isFresh), ...present];
  }

  private applyGroup(group: Entry[], atMs: number) {
    const [before, after] = group;
    if (group.length === 2 && before?.copies === -1 && after?.copies === 1) {
      this.current.add(before);
      this.current.add({ ...after, mark: { kind: "changed", atMs, before: before.row } });
      return;
    }
    for (const change of group) {
      this.current.add({ ...change, mark: { kind: change.copies > 0 ? "added" : "changed", atMs } });
      if (!this.current.entries.has(change.key))
        this.removed.push({ ...change, copies: 0, mark: { kind: "removed", atMs } });
    }
  }
}
