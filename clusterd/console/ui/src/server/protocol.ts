// The messages of /console/socket.
import type { Change, Column, ColumnOrder, ErrorFields } from "@clusterd/client/protocol";

export type { Column };

export interface SqlError extends ErrorFields {
  /** CONTEXT: where the error arose, such as the lines of the routines that were running. */
  context?: string;
}

/** Values as psql shows them. */
export type Row = (string | null)[];

export interface Hello {
  type: "hello";
  user: string;
  database: string;
  node: number;
  version: string;
  sqlPort: number;
}

export interface Result {
  type: "result";
  tag?: string;
  columns?: Column[];
  rows?: Row[];
  /** Rows were left out. */
  truncated?: boolean;
  /** Long values were shortened. */
  cut?: boolean;
  ms?: number;
}

export interface Notice extends SqlError {
  type: "notice";
  severity: string;
}

export type Transaction = "idle" | "open" | "failed";

/** Goes on until it is stopped, and may be sent again on another socket. */
export type StreamRequest =
  | { type: "watch"; sql: string; params: string[]; everyMs: number; database?: string }
  | { type: "subscribe"; sql: string };

/** May change data, so it is never repeated. */
export type CallRequest = { type: "run"; sql: string } | { type: "query"; sql: string; params: string[] };

export type Request = ((StreamRequest | CallRequest | { type: "stop" }) & { id: number }) | { type: "cancel" };

export type Answer =
  | Result
  | Notice
  | { type: "error"; error: SqlError }
  | { type: "start"; columns: Column[]; order: ColumnOrder[] }
  | { type: "changes"; changes: Change[] }
  | { type: "progress" }
  | { type: "end" }
  | { type: "started"; pid: number }
  | { type: "done"; transaction: Transaction };

export type Message = Hello | { type: "heartbeat" } | { type: "closed"; error: SqlError } | (Answer & { id: number });

export const NOT_SIGNED_IN = "28000";
export const NOT_PERMITTED = "42501";
export const UNAVAILABLE = "57P03";

/** The server takes messages of 1 MiB; the rest is room for the other fields. */
const SQL_BYTES_MAX = 1024 * 1024 - 256;

export function sizeError(sql: string): SqlError | undefined {
  if (new Blob([JSON.stringify(sql)]).size <= SQL_BYTES_MAX) return undefined;
  return { message: "The console sends at most 1 MB of SQL at once.", hint: "Select a part of it, or use psql." };
}
