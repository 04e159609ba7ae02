import type { ErrorFields } from "./protocol.js";

export const CONNECTION_CLOSED = "08003";
export const CONNECTION_FAILURE = "08006";
export const OUTCOME_UNKNOWN = "08007";
export const LIMIT_EXCEEDED = "54000";

/** An error of the server, or of the connection to it. */
export class LiveError extends Error {
  override readonly name = "LiveError";
  /** The SQLSTATE. */
  readonly code?: string;
  readonly detail?: string;
  readonly hint?: string;
  /** Counts the characters of the query from 1. */
  readonly position?: number;

  constructor({ code, message, detail, hint, position }: ErrorFields, options?: { cause: unknown }) {
    super(message, options);
    this.code = code;
    this.detail = detail ?? undefined;
    this.hint = hint ?? undefined;
    this.position = position ?? undefined;
  }
}

export class ResultTooLargeError extends LiveError {
  constructor() {
    super({ code: LIMIT_EXCEEDED, message: "the result is larger than the client's resultLimit" });
  }
}

/** Reports an error of the application's callback as uncaught, without interrupting the client. */
export function reportUncaught(error: unknown) {
  queueMicrotask(() => {
    throw error;
  });
}
