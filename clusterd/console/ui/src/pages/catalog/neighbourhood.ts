import type { Dependency } from "../../facts/catalog";
import { groupBy } from "../../lib/values";

/**
 * What feeds an object and what it feeds, directly or not. Each direction is searched breadth first, and only its
 * `limit` nearest objects are kept, so a table with thousands of readers still gives a readable graph.
 */
export function neighbourhood(centre: string, dependencies: Dependency[], limit: number) {
  const sides = [reach([centre], dependencies, "reader", "input"), withReaders([centre], dependencies)];
  const ids = new Set(sides.flatMap((side) => side.slice(0, limit + 1)));
  return {
    ids: [...ids],
    edges: dependencies.filter(({ input, reader }) => ids.has(input) && ids.has(reader)),
    omitted: new Set(sides.flat()).size - ids.size,
  };
}

/** These objects and all that they feed, the nearest first. */
export const withReaders = (ids: string[], dependencies: Dependency[]) => reach(ids, dependencies, "input", "reader");

function reach(ids: string[], dependencies: Dependency[], from: keyof Dependency, to: keyof Dependency): string[] {
  const edges = groupBy(dependencies, (edge) => edge[from]);
  const seen = new Set(ids);
  for (const id of seen) for (const edge of edges.get(id) ?? []) seen.add(edge[to]);
  return [...seen];
}
