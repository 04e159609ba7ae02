import type { Figures, Operator } from "../../facts/dataflows";
import { groupBy, sum } from "../../lib/values";

/** An operator is expensive if it has this share of its dataflow's time or memory, or the greatest one... */
const EXPENSIVE_SHARE = 0.3;
/** ...and enough of it to matter. */
const SECONDS_MIN = 0.01;
const BYTES_MIN = 2 ** 20;

export interface ProfileLine extends Operator {
  depth: number;
  figures?: Figures;
  slow: boolean;
  large: boolean;
}

/** The operators in the order of EXPLAIN, with their figures on one replica. */
export function profile(operators: Operator[], all: Figures[]) {
  const seconds = sum(all.map((figures) => figures.seconds));
  const bytes = sum(all.map((figures) => figures.bytes));
  const threshold = (metric: "seconds" | "bytes", total: number) =>
    Math.min(total * EXPENSIVE_SHARE, Math.max(...all.map((figures) => figures[metric])));
  const slowFrom = Math.max(threshold("seconds", seconds), SECONDS_MIN);
  const largeFrom = Math.max(threshold("bytes", bytes), BYTES_MIN);
  const figuresOf = new Map(all.map((figures) => [figures.id, figures]));
  const inputsOf = groupBy(operators, (operator) => operator.parent_id);

  function below(parent: number | null, depth: number): ProfileLine[] {
    return (inputsOf.get(parent) ?? []).flatMap((operator) => {
      const figures = figuresOf.get(operator.id);
      const slow = (figures?.seconds ?? 0) >= slowFrom;
      const large = (figures?.bytes ?? 0) >= largeFrom;
      return [{ ...operator, depth, figures, slow, large }, ...below(operator.id, depth + 1)];
    });
  }
  return { lines: below(null, 0), seconds, bytes, workers: all[0]?.workers };
}

/** The greater skew of time and memory, as far as there is enough of them to tell. */
export function skewOf(figures: Figures | undefined): number | undefined {
  if (!figures || figures.workers < 2) return undefined;
  const ofTime = figures.seconds >= SECONDS_MIN ? figures.time_skew : null;
  const ofMemory = figures.bytes >= BYTES_MIN ? figures.memory_skew : null;
  return Math.max(ofTime ?? 0, ofMemory ?? 0) || undefined;
}
