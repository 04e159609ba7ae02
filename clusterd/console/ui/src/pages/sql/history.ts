import { mayHoldSecret } from "../../lib/sql";
import { load, save } from "../../lib/storage";

const ENTRIES_MAX = 100;
const ENTRY_LENGTH_MAX = 20_000;

const keyOf = (role: string) => `history.${role}`;

/** What a role has run in this browser, the latest first. */
export function historyOf(role: string): string[] {
  const stored = load(keyOf(role));
  return Array.isArray(stored) ? stored.filter((entry) => typeof entry === "string") : [];
}

export function remember(role: string, sql: string) {
  if (sql.length > ENTRY_LENGTH_MAX || mayHoldSecret(sql)) return;
  save(keyOf(role), [...new Set([sql.trim(), ...historyOf(role)])].slice(0, ENTRIES_MAX));
}

export const clearHistory = (role: string) => save(keyOf(role), []);
