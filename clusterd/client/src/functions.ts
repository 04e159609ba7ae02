// The types that tie calls to the interface which `clusterd types` prints.
import type { TypedRow } from "./values.js";

export type Signatures<F> = Record<keyof F, { args: object; row: object }>;

/** For a client without generated types. */
export type AnyFunctions = Record<string, { args: object; row: TypedRow }>;

export type NameOf<F> = keyof F & string;

/**
 * For some functions, how a mutation is expected to change their rows. An update gets the rows and the arguments of
 * each subscription to its function. It runs again whenever those rows change, so it must not modify anything.
 */
export type Optimistic<F extends Signatures<F>> = {
  [N in keyof F]?: (rows: readonly F[N]["row"][], args: F[N]["args"]) => readonly F[N]["row"][];
};

export interface MutateOptions<F extends Signatures<F>> {
  /** Shown at once, and until the mutation's commit shows or the mutation is rejected. */
  optimistic?: Optimistic<F>;
}
