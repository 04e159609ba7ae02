import { Badge, ErrorMessage } from "../../components/feedback";
import { Card, Facts } from "../../components/layout";
import { Table } from "../../components/table";
import type { CatalogObject } from "../../facts/catalog";
import { storageOf, viewStorageOf } from "../../facts/storage";
import { bytes, count, duration, plural } from "../../lib/format";
import { useWatch } from "../../server/watch";

export function TableStorage({ object }: { object: CatalogObject }) {
  const { rows, error } = useWatch(storageOf(object));
  const [table] = rows;
  if (!table) return <ErrorMessage error={error} />;
  const { parts, runs, trees, min_copies, under_replicated_parts, pending_merge_bytes, pending_trees } = table;
  return (
    <Facts
      facts={{
        "In memory": bytes(table.tail_bytes),
        "In parts on disk": parts > 0 ? bytes(table.disk_bytes) : "nothing",
        Layout: parts > 0 && `${plural(trees, "tree")}, ${plural(runs, "run")}, ${plural(parts, "part")}`,
        "Fewest copies": parts > 0 && (
          <Badge tone={under_replicated_parts > 0 ? "warning" : "good"}>{count(min_copies)}</Badge>
        ),
        "To be merged": parts > 0 && bytes(pending_merge_bytes),
        "Being built": pending_trees > 0 && plural(pending_trees, "tree"),
      }}
    />
  );
}

export function ViewStorage({ object }: { object: CatalogObject }) {
  const { rows, error } = useWatch(viewStorageOf(object));
  if (rows.length === 0) return <ErrorMessage error={error} />;
  return (
    <Card title="State" note="in each process of each replica">
      <Table
        rows={rows}
        columns={[
          { title: "Node", value: (of) => of.node_id, cell: (of) => <strong>node {of.node_id}</strong> },
          { title: "Replica", value: (of) => of.replica_id, numeric: true },
          { title: "In memory", value: (of) => of.memory_bytes, format: bytes },
          { title: "On disk", value: (of) => of.disk_bytes, format: bytes },
          { title: "Age of checkpoint", value: (of) => of.checkpoint_age_seconds, format: duration },
          {
            title: "Start",
            wide: true,
            cell: ({ resumed, rebuild_reason }) =>
              resumed ? "resumed from a checkpoint" : `built from its tables${rebuild_reason && `: ${rebuild_reason}`}`,
          },
        ]}
      />
    </Card>
  );
}
