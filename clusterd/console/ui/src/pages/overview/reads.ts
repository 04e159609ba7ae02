// No system relation has the errors that views hold. On request, this finds them by reading the views one by one.
import { useEffect, useState } from "preact/hooks";
import { probeOf, readableViews } from "../../facts/catalog";
import { displayName, type Name } from "../../lib/sql";
import { useStore } from "../../lib/store";
import { connection } from "../../server/connection";
import { useWatch } from "../../server/watch";
import type { Problem } from "./diagnosis";

/** A read of a view that is behind waits, and must not hold up the others. */
const READ_SECONDS_MAX = 5;

interface Round {
  views?: Name[];
  done: number;
  problems: Problem[];
}

export function useReads() {
  const [round, setRound] = useState<Round>();
  const connected = useStore(connection.status).phase === "open";
  const list = useWatch(round && !round.views ? readableViews : undefined);
  const view = round?.views?.[round.done];
  const probe = useWatch(view && probeOf(view));

  useEffect(() => {
    if (!list.loading && !list.error) setRound({ views: list.rows, done: 0, problems: [] });
  }, [list]);

  useEffect(() => {
    if (!view || !connected) return undefined;
    const next = (tone: Problem["tone"], state?: string) => {
      const found = state ? [{ tone, text: `materialized view ${displayName(view)} ${state}`, object: view }] : [];
      setRound({ ...round, done: round.done + 1, problems: [...round.problems, ...found] });
    };
    if (!probe.loading) {
      next("bad", probe.error && `could not be read: ${probe.error.message}`);
      return undefined;
    }
    const timer = setInterval(() => {
      if (!document.hidden) next("warning", `did not answer within ${READ_SECONDS_MAX} s`);
    }, READ_SECONDS_MAX * 1000);
    return () => clearInterval(timer);
  }, [round, probe, connected]);

  return { round, error: list.error, start: () => setRound({ done: 0, problems: [] }) };
}
