// Turns facts into sentences about what is wrong.
import { hasDataflow, type CatalogObject } from "../../facts/catalog";
import type { Cause } from "../../facts/dataflows";
import type { Cluster, Node, Process, Sample, SlowLink, Zone } from "../../facts/environment";
import {
  buildProgress,
  errorOf,
  FAR_BEHIND_SECONDS,
  NO_PROGRESS_HINT,
  type Build,
  type Connector,
  type Lagging,
  type Trouble,
} from "../../facts/health";
import type { NodeStorage, UnderReplicated } from "../../facts/storage";
import { bytes, duration, plural, sentence } from "../../lib/format";
import { displayName, type Name } from "../../lib/sql";

const MEMORY_SHARE_MAX = 0.9;
const DISK_BYTES_MIN = 2 ** 30;
/** Less memory than this explains no lag. */
const NOTABLE_BYTES = 10 * 2 ** 20;

export interface Problem {
  tone: "bad" | "warning";
  text: string;
  hint?: string;
  object?: Name;
  /** The page that says most about it, if not the catalog. */
  page?: string;
  /** Another database, whose overview has the details. */
  database?: string;
}

export function* nodeProblems(nodes: Node[], samples: Sample[]): Generator<Problem> {
  for (const { id, reachable, silent_seconds } of nodes) {
    if (!reachable) {
      const state = silent_seconds === null ? "has not answered yet" : `has been down for ${duration(silent_seconds)}`;
      yield { tone: "bad", text: `node ${id} ${state}` };
      continue;
    }
    const {
      resident_bytes: used,
      memory_limit_bytes: limit,
      disk_free_bytes: free,
    } = samples.findLast((sample) => sample.node_id === id) ?? {};
    if (used && limit && used > limit * MEMORY_SHARE_MAX) {
      yield { tone: "warning", text: `node ${id} is short of memory: it uses ${bytes(used)} of ${bytes(limit)}` };
    }
    if ((free ?? Infinity) < DISK_BYTES_MIN)
      yield { tone: "warning", text: `node ${id} has only ${bytes(free)} of disk left` };
  }
}

export const linkProblems = (links: SlowLink[]): Problem[] =>
  links.map(({ node_id, peer_id, round_trip_seconds, remedy }) => ({
    tone: "warning",
    text: `a round trip between nodes ${node_id} and ${peer_id} takes ${duration(round_trip_seconds)}`,
    hint: sentence(remedy),
  }));

export function* zoneProblems(zones: Pick<Zone, "zone" | "at_risk" | "warning">[]): Generator<Problem> {
  const known = zones.filter(({ zone }) => zone).length;
  for (const { zone, at_risk, warning } of zones) {
    // An environment in a single zone is not meant to survive its loss.
    if (at_risk && known > 1) {
      yield {
        tone: "warning",
        text: `the loss of zone ${zone} would cost ${at_risk}`,
        hint: "Three zones need running nodes with free disk space.",
      };
    }
    if (warning) yield { tone: "warning", text: zone ? `zone ${zone}: ${warning}` : warning };
  }
}

export function* clusterProblems(clusters: Cluster[], processes: Process[]): Generator<Problem> {
  for (const { name, leader } of clusters) {
    const own = processes.filter(({ cluster }) => cluster === name);
    if (leader === null) yield { tone: "bad", text: `CLUSTER ${name} has no leader` };
    if (own.length > 0 && own.every(({ status }) => status === "unreachable")) {
      yield { tone: "bad", text: `no replica of CLUSTER ${name} answers` };
    }
    const waiting = own.filter(({ status }) => status === "waiting" || status === "unplaced");
    for (const [replica, { status, reason }] of new Map(waiting.map((process) => [process.replica, process]))) {
      yield { tone: "warning", text: `replica ${replica} of CLUSTER ${name} is ${status}${reason && `: ${reason}`}` };
    }
  }
}

export function* storageProblems(
  nodes: Pick<NodeStorage, "node_id" | "damaged_parts">[],
  underReplicated: UnderReplicated[],
): Generator<Problem> {
  for (const { node_id, damaged_parts } of nodes.filter((node) => node.damaged_parts > 0)) {
    yield {
      tone: "bad",
      text: `node ${node_id} has ${plural(damaged_parts, "damaged or missing part")}`,
      hint: "It replaces those of which another node has a copy. Check its disk; mz_internal.mz_parts names the files.",
    };
  }
  for (const { tables, parts, min_copies } of underReplicated) {
    const text = `${plural(parts, "part")} of ${plural(tables, "table")} ${parts === 1 ? "has" : "have"} too few copies`;
    yield min_copies === 0
      ? { tone: "bad", text, hint: "Some rows cannot be read until a node that has them is back." }
      : { tone: "warning", text, hint: "Copies are made when enough nodes answer and have disk space." };
  }
}

export const databaseProblems = (database: string, troubles: Trouble[]): Problem[] =>
  troubles.map(({ state, objects, far }) => ({
    tone: far || state === "stopped" ? "bad" : "warning",
    text: `in database ${database}, ${plural(objects, "object")} ${objects === 1 ? "is" : "are"} ${state}`,
    database,
  }));

interface ObjectFacts {
  objects: CatalogObject[];
  connectors: Connector[];
  builds: Build[];
  lagging: Lagging[];
  causes: Cause[];
}

/** At most one for each object. */
export function objectProblems({ objects, connectors, builds, lagging, causes }: ObjectFacts): Problem[] {
  const objectsById = new Map(objects.map((object) => [object.id, object]));
  const causesById = new Map(causes.map((cause) => [cause.id, cause]));
  const problems = new Map<string, Problem>();
  function add(id: string, tone: Problem["tone"], state: string, hint?: string, page?: string) {
    const object = objectsById.get(id);
    const subject = object
      ? `${object.type} ${displayName(object)}`
      : `object ${id}, which this database does not list,`;
    if (!problems.has(id))
      problems.set(id, { tone, text: `${subject} ${state}`, hint, object, page: page ?? (object && pageOf(object)) });
  }

  const stopped = connectors.filter((connector) => connector.stopped);
  const stoppedIds = new Set(stopped.map(({ id }) => id));
  for (const connector of stopped) {
    const { id, source_id, status } = connector;
    const error = errorOf(connector);
    // The tables of a source stop with it.
    if (!stoppedIds.has(source_id)) add(id, "bad", `has stopped: ${error?.message ?? `it is ${status}`}`, error?.hint);
  }
  for (const { id, percent } of builds) add(id, "warning", `is being built: ${buildProgress(percent)}`);
  for (const { id, seconds } of lagging) {
    if (seconds === null) {
      add(id, "bad", "reports no progress", NO_PROGRESS_HINT, "catalog");
      continue;
    }
    const cause = causesById.get(id);
    add(
      id,
      seconds >= FAR_BEHIND_SECONDS ? "bad" : "warning",
      `is ${duration(seconds)} behind${cause ? `: ${explain(cause)}` : ""}`,
    );
  }
  return [...problems.values()];
}

/** The page that says most about an object's problem. */
const pageOf = (object: CatalogObject) => (hasDataflow(object) ? "inside" : "catalog");

const OPERATOR_NOUNS = new Map([
  ["LinearJoin", "join"],
  ["DeltaJoin", "join"],
  ["RangeJoin", "join"],
  ["Reduce", "aggregation"],
  ["TopK", "top-k"],
  ["ArrangeBy", "arrangement"],
  ["Source", "input"],
]);

function explain(cause: Cause): string {
  if (cause.warning) return cause.warning;
  const [kind = ""] = cause.operator.trim().split(" ");
  const noun = OPERATOR_NOUNS.get(kind) ?? `${kind} operator`;
  if (cause.bytes >= NOTABLE_BYTES) return `its ${noun} holds ${bytes(cause.bytes)}`;
  return cause.seconds >= 1
    ? `its ${noun} has worked for ${duration(cause.seconds)}`
    : "it may wait for an input or for other work of its CLUSTER";
}
