// System relations list only the objects of their own database, so each other database has a watch of its own.
import { useEffect, useState } from "preact/hooks";
import { databases } from "../../facts/environment";
import { troubles } from "../../facts/health";
import { useStore } from "../../lib/store";
import { connection } from "../../server/connection";
import { decode } from "../../server/query";
import { listStatement, useWatch } from "../../server/watch";
import { databaseProblems, type Problem } from "./diagnosis";

/** A page has a limited number of watches. More databases than these take turns. */
const WATCHED_MAX = 8;

export function useOtherDatabases() {
  const current = useStore(connection.status).hello?.database;
  const { rows, loading, error } = useWatch(databases);
  const names = rows.map(({ name }) => name).filter((name) => name !== current);
  const [found, setFound] = useState(new Map<string, Problem[]>());
  const [turn, setTurn] = useState(0);
  const turns = Math.max(Math.ceil(names.length / WATCHED_MAX), 1);
  const watched = names.filter((_, index) => index % turns === turn % turns);

  useEffect(() => {
    if (watched.length === 0) return undefined;
    const stops = watched.map((name) =>
      watch(name, (problems) => setFound((before) => new Map(before).set(name, problems))),
    );
    const unlist = listStatement(troubles.title, troubles.sql);
    const timer = setInterval(() => setTurn((before) => before + 1), troubles.everyMs);
    return () => {
      for (const stop of stops) stop();
      unlist();
      clearInterval(timer);
    };
  }, [JSON.stringify(watched)]);

  return {
    problems: names.flatMap((name) => found.get(name) ?? []),
    loading: loading || names.some((name) => !found.has(name)),
    error,
  };
}

function watch(database: string, report: (problems: Problem[]) => void) {
  const { sql, everyMs } = troubles;
  return connection.stream({ type: "watch", sql, params: [], everyMs, database }, (answer) => {
    if (answer.type === "result") {
      report(databaseProblems(database, decode(troubles, answer)));
    } else if (answer.type === "error") {
      report([{ tone: "warning", text: `database ${database} could not be checked: ${answer.error.message}` }]);
    }
  });
}
