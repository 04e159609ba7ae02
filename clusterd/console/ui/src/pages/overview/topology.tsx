import { Badge, Empty, Loaded } from "../../components/feedback";
import { Card } from "../../components/layout";
import { Table } from "../../components/table";
import { roundTrips, type Cluster, type Node, type Process, type Sample, type Zone } from "../../facts/environment";
import type { NodeStorage } from "../../facts/storage";
import { bytes, count, duration, percent } from "../../lib/format";
import { groupBy } from "../../lib/values";
import { useWatch, type Watched } from "../../server/watch";

export interface Environment {
  nodes: Watched<Node>;
  zones: Watched<Zone>;
  clusters: Watched<Cluster>;
  processes: Watched<Process>;
  samples: Watched<Sample>;
  storage: Watched<NodeStorage>;
}

export function Nodes({ nodes, samples }: Environment) {
  const latest = ({ id, reachable }: Node) =>
    reachable ? samples.rows.findLast((sample) => sample.node_id === id) : undefined;
  const up = nodes.rows.filter((node) => node.reachable).length;
  return (
    <Card title="Nodes" note={up > 0 && `${up} of ${nodes.rows.length} up`}>
      <Loaded watched={nodes}>
        <Table
          rows={nodes.rows}
          columns={[
            { title: "Node", value: (node) => node.id, cell: (node) => <strong>node {node.id}</strong> },
            { title: "Status", cell: (node) => <NodeStatus {...node} /> },
            { title: "Role", value: ({ role, reachable }) => (role === "leader" && !reachable ? "last leader" : role) },
            { title: "SQL address", cell: (node) => <code>{node.sql_addr}</code> },
            { title: "Version", value: (node) => node.version },
            { title: "Processor", value: (node) => latest(node)?.cores, format: percent },
            { title: "Memory", value: (node) => latest(node)?.resident_bytes, format: bytes },
            { title: "Free disk", value: (node) => latest(node)?.disk_free_bytes, format: bytes },
          ]}
        />
      </Loaded>
    </Card>
  );
}

function NodeStatus({ reachable, status }: Node) {
  if (!reachable) return <Badge tone="bad">down</Badge>;
  return status === "active" ? <Badge tone="good">up</Badge> : <Badge tone="warning">{status}</Badge>;
}

export function Zones({ zones }: Environment) {
  if (!zones.rows.some(({ zone }) => zone)) return null;
  return (
    <Card title="Zones">
      <Table
        rows={zones.rows}
        columns={[
          { title: "Zone", cell: ({ zone }) => (zone ? <strong>{zone}</strong> : "unknown") },
          { title: "Nodes", value: ({ nodes }) => nodes },
          { title: "Its loss is survived", cell: (zone) => <Survival {...zone} /> },
          { title: "At risk", wide: true, value: ({ at_risk }) => at_risk },
        ]}
      />
    </Card>
  );
}

function Survival({ survives_loss, at_risk }: Zone) {
  return survives_loss ? <Badge tone="good">yes</Badge> : <Badge tone="warning">{at_risk ? "no" : "unknown"}</Badge>;
}

export function Clusters({ clusters, processes }: Environment) {
  return (
    <Card title="CLUSTERs">
      <Loaded watched={clusters}>
        <Table
          rows={clusters.rows}
          empty="There are no CLUSTERs."
          columns={[
            { title: "Name", value: ({ name }) => name, cell: ({ name }) => <strong>{name}</strong> },
            { title: "Leader", value: ({ leader }) => (leader === null ? "none" : `node ${leader}`) },
            { title: "Workers", value: ({ workers }) => workers, format: count },
            {
              title: "Replicas",
              wide: true,
              cell: ({ name }) => <Replicas processes={processes.rows.filter(({ cluster }) => cluster === name)} />,
            },
          ]}
        />
      </Loaded>
    </Card>
  );
}

function Replicas({ processes }: { processes: Process[] }) {
  const badges = [...groupBy(processes, ({ replica }) => replica)].map(([name, own]) => {
    const nodes = own.flatMap(({ node }) => node ?? []);
    const place = nodes.length > 0 ? ` on node${nodes.length > 1 ? "s" : ""} ${nodes.join(", ")}` : "";
    const trouble = own.find(({ status }) => status !== "running")?.status;
    if (!trouble)
      return (
        <Badge key={name} tone="good">
          {name + place}
        </Badge>
      );
    return (
      <Badge key={name} tone={trouble === "unreachable" ? "bad" : "warning"}>{`${name}${place}: ${trouble}`}</Badge>
    );
  });
  return <div class="row">{badges}</div>;
}

export function RoundTrips({ nodes }: Environment) {
  const trips = useWatch(roundTrips);
  function between(from: Node, to: Node) {
    if (!from.reachable || !to.reachable) return null;
    return trips.rows.find((trip) => trip.node_id === from.id && trip.peer_id === to.id)?.round_trip_seconds;
  }
  return (
    <Card title="Round trips">
      <Loaded watched={trips}>
        {nodes.rows.length === 1 ? (
          <Empty>There is only one node.</Empty>
        ) : (
          <Table
            rows={nodes.rows}
            columns={[
              { title: "From", cell: ({ id }) => <strong>node {id}</strong> },
              ...nodes.rows.map((to) => ({
                title: `to ${to.id}`,
                value: (from: Node) => between(from, to),
                format: duration,
              })),
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
