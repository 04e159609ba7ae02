import { compareNumbers } from "@clusterd/client/order";

export type Sortable = string | number | null | undefined;

const collator = new Intl.Collator("en", { numeric: true });

/** Ascending order with NULL last, as in SQL. */
export function compare(a: Sortable, b: Sortable, numeric = false): number {
  if (a === null || a === undefined) return b === null || b === undefined ? 0 : 1;
  if (b === null || b === undefined) return -1;
  return (numeric ? compareNumbers : collator.compare)(String(a), String(b));
}

export const sum = (values: (number | null)[]) => values.reduce<number>((total, value) => total + (value ?? 0), 0);

/** The positions of values without a neighbour, which a line does not show. */
export function isolated(values: ArrayLike<number | null | undefined>): number[] {
  const has = (index: number) => typeof values[index] === "number";
  return Array.from(values, (_, index) => index).filter((index) => has(index) && !has(index - 1) && !has(index + 1));
}

export function groupBy<T, K>(items: Iterable<T>, keyOf: (item: T) => K): Map<K, T[]> {
  const groups = new Map<K, T[]>();
  for (const item of items) {
    const group = groups.get(keyOf(item));
    if (group) group.push(item);
    else groups.set(keyOf(item), [item]);
  }
  return groups;
}
