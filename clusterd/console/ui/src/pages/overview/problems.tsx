import { useState } from "preact/hooks";
import { Callout, ErrorMessage } from "../../components/feedback";
import * as catalog from "../../facts/catalog";
import * as dataflows from "../../facts/dataflows";
import { slowLinks } from "../../facts/environment";
import * as health from "../../facts/health";
import { count, plural, sentence } from "../../lib/format";
import { href, objectHref } from "../../lib/route";
import { useStore } from "../../lib/store";
import { connection } from "../../server/connection";
import { useWatch } from "../../server/watch";
import { useOtherDatabases } from "./databases";
import {
  clusterProblems,
  linkProblems,
  nodeProblems,
  objectProblems,
  storageProblems,
  zoneProblems,
  type Problem,
} from "./diagnosis";
import { useReads } from "./reads";
import { useUnderReplicated } from "./storage";
import type { Environment } from "./topology";

const SHOWN_AT_FIRST = 5;

export function Problems(environment: Environment) {
  const reads = useReads();
  const { problems, error, complete } = useProblems(environment, reads.round?.problems ?? []);
  const [limit, setLimit] = useState(SHOWN_AT_FIRST);
  const { phase } = useStore(connection.status);
  const verdict =
    complete && phase === "open" ? (
      <Callout tone="good">
        <strong>Every node answers, and nothing in your databases has stopped or is behind.</strong>
      </Callout>
    ) : (
      <Callout tone="neutral">Looking for problems…</Callout>
    );
  return (
    <section class="stack" aria-label="Problems">
      {problems.slice(0, limit).map(({ tone, text, hint, object, page, database }, index) => (
        <Callout key={index} tone={tone}>
          <strong>{sentence(text)}</strong> {hint}{" "}
          {object && <a href={objectHref(page ?? "catalog", object)}>Details</a>}
          {database && <a href={href("overview", { db: database })}>Details</a>}
        </Callout>
      ))}
      {problems.length > limit && (
        <button onClick={() => setLimit(limit + 50)}>{plural(problems.length - limit, "more problem")}</button>
      )}
      <ErrorMessage error={error} />
      {problems.length === 0 && !error && verdict}
      <Reads {...reads} />
    </section>
  );
}

function Reads({ round, error, start }: ReturnType<typeof useReads>) {
  return (
    <>
      <ErrorMessage error={error} />
      <div class="row">
        <button onClick={start}>Check views for errors</button>
        <span class="muted" role="status">
          {round?.views
            ? `Checked ${count(round.done)} of ${plural(round.views.length, "built view")} that your role may read: ${count(round.problems.length)} failed.`
            : "An error in a materialized view, such as a division by zero, shows only when it is read."}
        </span>
      </div>
    </>
  );
}

function useProblems({ nodes, zones, clusters, processes, samples, storage }: Environment, failedReads: Problem[]) {
  const connectors = useWatch(health.connectors);
  const underReplicated = useUnderReplicated(nodes.rows.every(({ reachable }) => reachable));
  const elsewhere = useOtherDatabases();
  const links = useWatch(slowLinks);
  const builds = useWatch(health.builds);
  const lagging = useWatch(health.lagging);
  // A source that has finished has no lag either; its status says whether something is wrong.
  const connectorIds = new Set(connectors.rows.map(({ id }) => id));
  const isExplained = (id: string) => connectors.loading || builds.loading || connectorIds.has(id);
  const late = lagging.rows.filter(({ id, seconds }) => seconds !== null || !isExplained(id));
  // The cost of these two grows with the catalog, and a healthy environment needs neither.
  const needsNames = late.length + builds.rows.length > 0 || connectors.rows.some(({ stopped }) => stopped);
  const objects = useWatch(needsNames ? catalog.objects : undefined);
  const causes = useWatch(late.some(({ seconds }) => seconds !== null) ? dataflows.causes : undefined);

  const facts = {
    objects: objects.rows,
    connectors: connectors.rows,
    builds: builds.rows,
    lagging: late,
    causes: causes.rows,
  };
  const problems = [
    ...nodeProblems(nodes.rows, samples.rows),
    ...clusterProblems(clusters.rows, processes.rows),
    ...storageProblems(storage.rows, underReplicated.rows),
    ...linkProblems(links.rows),
    ...zoneProblems(zones.rows),
    ...failedReads,
    ...(objects.loading ? [] : objectProblems(facts)),
    ...elsewhere.problems,
  ];
  const needed = [
    nodes,
    links,
    zones,
    clusters,
    processes,
    storage,
    underReplicated,
    connectors,
    builds,
    lagging,
    elsewhere,
    ...(needsNames ? [objects] : []),
  ];
  return {
    problems: problems.sort((a, b) => Number(b.tone === "bad") - Number(a.tone === "bad")),
    error: needed.find(({ error }) => error)?.error ?? causes.error,
    complete: needed.every(({ loading }) => !loading),
  };
}
