// The marks on rows that have just changed, and the log of changes.
//
// An update arrives as a removal and an addition. If they are the only ones with their first value, or the result has
// one row, they are shown as one changed row: otherwise a busy aggregate would be mostly struck-out lines.
import type { Entry } from "@clusterd/client";
import { groupBy } from "../../lib/values";
import type { Rows } from "../../server/live";

const LOG_ENTRIES_MAX = 50;
const REMOVED_ROWS_MAX = 100;
export const MARK_MS = 2000;

interface Mark {
  kind: "added" | "removed" | "changed";
  atMs: number;
  before?: Entry["values"];
}

export type MarkedEntry = Entry & { mark?: Mark };

export class RecentChanges {
  /** The client keeps an entry as the same object until it changes. */
  private readonly marks = new WeakMap<Entry, Mark>();
  /** Each with the place that it had among the rows. The browser cannot compute the order of a query. */
  private removed: { entry: Entry; place: number }[] = [];
  private logged: (Entry & { atMs: number })[] = [];

  constructor(private rows: Rows) {}

  /** The latest changes first. */
  get log() {
    return this.logged;
  }

  record(rows: Rows, atMs: number) {
    if (rows.changes.length === 0) {
      // The rows may have moved.
      this.rows = rows;
      return;
    }
    const isSingle = this.rows.entries.length === 1 && rows.changes.length === 2;
    const groups = [...groupBy(rows.changes, ({ values }) => (isSingle ? null : values[0])).values()];
    const changed = new Set(rows.changes.map(({ key }) => key));
    const present = new Map(rows.entries.filter(({ key }) => changed.has(key)).map((entry) => [entry.key, entry]));
    const places = new Map(this.entries(atMs).map(({ key }, place) => [key, place]));
    const gone = groups.flatMap((group) => this.markGroup(group, present, atMs));
    for (const entry of gone) this.removed.push({ entry, place: places.get(entry.key) ?? 0 });
    const latest = groups.flat().slice(0, LOG_ENTRIES_MAX);
    this.logged = [...latest.map((change) => ({ ...change, atMs })), ...this.logged].slice(0, LOG_ENTRIES_MAX);
    this.removed = this.removed.slice(-REMOVED_ROWS_MAX).filter(({ entry }) => !present.has(entry.key));
    this.rows = rows;
  }

  /** The rows, and among them with no copies those that were just removed. */
  entries(nowMs: number): MarkedEntry[] {
    const marked = (entry: Entry): MarkedEntry => {
      const mark = this.marks.get(entry);
      return mark && nowMs - mark.atMs < MARK_MS ? { ...entry, mark } : entry;
    };
    const entries = this.rows.entries.map(marked);
    for (const { entry, place } of this.removed.toSorted((a, b) => a.place - b.place)) {
      const removed = marked(entry);
      if (removed.mark) entries.splice(place, 0, removed);
    }
    return entries;
  }

  /** Returns the rows that the group has removed. */
  private markGroup(group: Entry[], present: Map<string, Entry>, atMs: number): Entry[] {
    const [before, after] = group.sort((a, b) => a.copies - b.copies);
    const updated = group.length === 2 && after?.copies === 1 && present.get(after.key);
    if (updated && before?.copies === -1) {
      this.marks.set(updated, { kind: "changed", atMs, before: before.values });
      return [];
    }
    return group.flatMap((change) => {
      const entry = present.get(change.key) ?? { ...change, copies: 0 };
      const kind = change.copies > 0 ? "added" : "changed";
      this.marks.set(entry, { kind: entry.copies === 0 ? "removed" : kind, atMs });
      return entry.copies === 0 ? [entry] : [];
    });
  }
}
