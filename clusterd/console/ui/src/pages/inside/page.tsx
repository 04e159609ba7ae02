import { Badge, Callout, ErrorMessage, Loaded, Share } from "../../components/feedback";
import { Card, Facts, Page, type PageProps } from "../../components/layout";
import { Table } from "../../components/table";
import { hasDataflow, probeOf, type CatalogObject } from "../../facts/catalog";
import { figuresOf, operatorsOf, replicasOf } from "../../facts/dataflows";
import { buildProgress } from "../../facts/health";
import { bytes, count, duration, sentence } from "../../lib/format";
import { objectHref, selectedName, setParams } from "../../lib/route";
import { displayName } from "../../lib/sql";
import { useWatch } from "../../server/watch";
import { ObjectList } from "../catalog/list";
import { Lookup } from "../catalog/lookup";
import { NO_PROGRESS, statusBadge, useStatuses } from "../catalog/status";
import { profile, skewOf, type ProfileLine } from "./profile";

const UNEVEN_SKEW = 1.5;

export function InsidePage({ params }: PageProps) {
  const name = selectedName(params);
  if (name)
    return (
      <Lookup name={name}>{(object) => <Dataflow object={object} wantedReplica={params.get("replica")} />}</Lookup>
    );
  return (
    <Page title="Inside a view" note="Choose one to see where it spends its time and memory.">
      <ObjectList title="Materialized views and indexes" page="inside" types={["materialized view", "index"]} />
    </Page>
  );
}

function Dataflow({ object, wantedReplica }: { object: CatalogObject; wantedReplica: string | null }) {
  const status = useStatuses()(object);
  const probe = useWatch(status === NO_PROGRESS && object.type === "materialized view" ? probeOf(object) : undefined);
  const operators = useWatch(operatorsOf(object.id));
  const figures = useWatch(figuresOf(object.id));
  const { rows: replicas } = useWatch(replicasOf(object.id));
  const replica = replicas.find(({ id }) => id === wantedReplica)?.id ?? figures.rows[0]?.replica_id ?? replicas[0]?.id;
  const measured = profile(
    operators.rows,
    figures.rows.filter(({ replica_id }) => replica_id === replica),
  );
  const { workers } = measured;

  const choice = replicas.length > 1 && (
    <select
      aria-label="Replica"
      value={replica}
      onChange={(event) => setParams({ replica: event.currentTarget.value })}
    >
      {replicas.map(({ id, name, node_id }) => (
        <option key={id} value={id}>{`Replica ${name} on node ${count(node_id)}`}</option>
      ))}
    </select>
  );
  return (
    <Page
      title={displayName(object)}
      note={`Inside this ${object.type}, since its replica began to build it.`}
      actions={
        <a class="button" href={objectHref("catalog", object)}>
          In the catalog
        </a>
      }
    >
      {replicas
        .filter(({ hydrated }) => !hydrated)
        .map(({ id, name, read_percent }) => (
          <Callout key={id} tone="warning">
            <strong>Replica {name} is building it.</strong> {sentence(buildProgress(read_percent))}
            <progress
              aria-label={`Progress of replica ${name}`}
              max={100}
              value={read_percent < 100 ? read_percent : undefined}
            />
          </Callout>
        ))}
      <ErrorMessage error={probe.error ?? status?.error} />
      <Facts
        facts={{
          Status: statusBadge(status),
          Time: workers && duration(measured.seconds),
          Memory: workers && bytes(measured.bytes),
          Workers: workers,
          CLUSTER: object.cluster,
          Owner: object.owner,
        }}
      />
      <ErrorMessage error={figures.error} />
      {hasDataflow(object) && status !== NO_PROGRESS && !workers && !figures.loading && !figures.error && (
        <Callout tone="neutral">
          There are no figures: the replica has not reported, or your role may not see them. They are for the owner,
          superusers and pg_read_all_stats.
        </Callout>
      )}
      <Card title="Operators" note="each takes its rows from those indented below it" actions={choice}>
        <Loaded watched={operators}>
          <Operators measured={measured} />
        </Loaded>
      </Card>
    </Page>
  );
}

function Operators({ measured }: { measured: ReturnType<typeof profile> }) {
  return (
    <Table
      rows={measured.lines}
      empty="Only materialized views and indexes have operators."
      rowClass={({ slow, large }) => (slow || large ? "expensive" : undefined)}
      columns={[
        { title: "Operator", wide: true, cell: (line) => <OperatorName {...line} /> },
        { title: "Rows out", numeric: true, cell: ({ figures }) => figures && count(figures.rows) },
        { title: "Rows held", numeric: true, cell: ({ figures }) => figures && count(figures.arranged || null) },
        {
          title: "Time",
          numeric: true,
          cell: ({ figures }) =>
            figures && <Share share={figures.seconds / measured.seconds}>{duration(figures.seconds)}</Share>,
        },
        {
          title: "Memory",
          numeric: true,
          cell: ({ figures }) =>
            figures && <Share share={figures.bytes / measured.bytes}>{bytes(figures.bytes || null)}</Share>,
        },
        { title: "Skew", numeric: true, cell: ({ figures }) => figures && <Skew skew={skewOf(figures)} /> },
      ]}
      footer={() => (
        <small class="muted">
          An operator without figures runs as a part of another. Skew compares the worker with the most time or memory
          with the average: 1 is even.
        </small>
      )}
    />
  );
}

function OperatorName({ operator, depth, slow, large, warning }: ProfileLine) {
  const [kind, ...details] = operator.split(" ");
  return (
    <div class={depth > 0 ? "operator nested" : "operator"} style={{ marginLeft: `${depth * 14}px` }}>
      <strong>{kind}</strong> <code class="muted">{details.join(" ")}</code>{" "}
      {slow && <Badge tone="warning">expensive: time</Badge>} {large && <Badge tone="warning">expensive: memory</Badge>}
      {warning && <p class="warning tinted">{sentence(`Costly: ${warning}`)}</p>}
    </div>
  );
}

function Skew({ skew }: { skew?: number }) {
  if (skew === undefined) return <>–</>;
  return <span class={skew >= UNEVEN_SKEW ? "warning tinted" : undefined}>{skew.toFixed(1)}×</span>;
}
