import type { Transaction } from "../../server/protocol";

export const mayBegin = (script: string) => /\b(begin|start)\b/i.test(script);

/**
 * The state after a statement of a script, until the server tells it at the end of the run. ROLLBACK TO and AND CHAIN
 * have the tags of statements that end a transaction, so it counts as open if the script may have one of them.
 */
export function transactionAfter(before: Transaction, tag: string, script: string): Transaction {
  if (tag === "BEGIN" || tag === "START TRANSACTION") return "open";
  if (before === "idle" || (tag !== "COMMIT" && tag !== "ROLLBACK")) return before;
  return (tag === "COMMIT" ? /\bchain\b/i : /\b(chain|to)\b/i).test(script) ? "open" : "idle";
}
