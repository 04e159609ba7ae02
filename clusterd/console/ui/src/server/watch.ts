import { useEffect, useState } from "preact/hooks";
import { withParams } from "../lib/sql";
import { Store } from "../lib/store";
import { connection } from "./connection";
import type { SqlError } from "./protocol";
import { decode, type Query } from "./query";

export interface Watched<R> {
  rows: R[];
  loading: boolean;
  truncated?: boolean;
  error?: SqlError;
}

const LOADING: Watched<never> = { rows: [], loading: true };

/** The statements behind what is on the screen. Whatever reads facts enters itself, so the list cannot be outdated. */
export const activeStatements = new Store<{ title: string; sql: string }[]>([]);

export function listStatement(title: string, sql: string): () => void {
  const entry = { title, sql };
  activeStatements.set([...activeStatements.value, entry]);
  return () => activeStatements.set(activeStatements.value.filter((other) => other !== entry));
}

/** The current rows of a query. They stay during a reconnect, but not after an error. */
export function useWatch<R>(query: Query<R> | undefined): Watched<R> {
  const statement = query ? withParams(query.sql, query.params ?? []) : "";
  const [latest, setLatest] = useState<Watched<R> & { statement: string }>();
  useEffect(() => {
    if (!query) return undefined;
    const { title, sql, params = [], everyMs } = query;
    const unlist = listStatement(title, statement);
    const stop = connection.stream({ type: "watch", sql, params, everyMs }, (answer) => {
      if (answer.type === "result") {
        setLatest({ statement, loading: false, rows: decode(query, answer), truncated: answer.truncated });
      } else if (answer.type === "error") {
        setLatest({ statement, loading: false, rows: [], error: answer.error });
      }
    });
    return () => {
      stop();
      unlist();
      setLatest(undefined);
    };
  }, [statement]);
  return latest?.statement === statement ? latest : LOADING;
}
