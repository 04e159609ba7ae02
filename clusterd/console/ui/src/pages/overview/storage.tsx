import { useEffect, useState } from "preact/hooks";
import { Card } from "../../components/layout";
import { Table } from "../../components/table";
import { underReplicated, type NodeStorage } from "../../facts/storage";
import { bytes, count, percent } from "../../lib/format";
import { useWatch } from "../../server/watch";
import type { Environment } from "./topology";

/** A new part gets its last copy in the background, which is no problem unless it takes this long. */
const COPY_WITHIN_MS = 15_000;

export function useUnderReplicated(allNodesAnswer: boolean) {
  const watched = useWatch(underReplicated);
  const lacksCopies = watched.rows.length > 0;
  const [isOverdue, setOverdue] = useState(false);
  useEffect(() => {
    const timer = setTimeout(() => setOverdue(lacksCopies), lacksCopies ? COPY_WITHIN_MS : 0);
    return () => clearTimeout(timer);
  }, [lacksCopies]);
  return allNodesAnswer && !isOverdue ? { ...watched, rows: [] } : watched;
}

function hitRate({ cache_hits, disk_reads, remote_reads }: NodeStorage) {
  const reads = cache_hits + disk_reads + remote_reads;
  return reads > 0 ? cache_hits / reads : null;
}

export function NodesStorage({ storage }: Environment) {
  if (storage.rows.every(({ parts }) => parts === 0)) return null;
  return (
    <Card title="Storage" note="parts of large tables, and blocks read since each node's start">
      <Table
        rows={storage.rows}
        columns={[
          { title: "Node", value: (node) => node.node_id, cell: (node) => <strong>node {node.node_id}</strong> },
          { title: "Parts", value: (node) => node.parts, format: count },
          { title: "On disk", value: (node) => node.part_bytes, format: bytes },
          { title: "Damaged", value: (node) => node.damaged_parts, format: count },
          {
            title: "Cache",
            numeric: true,
            value: (node) => node.cache_bytes,
            cell: (node) => `${bytes(node.cache_bytes)} of ${bytes(node.cache_limit_bytes)}`,
          },
          { title: "Cache hits", value: hitRate, format: percent },
          { title: "Disk reads", value: (node) => node.disk_reads, format: count },
          { title: "Remote reads", value: (node) => node.remote_reads, format: count },
        ]}
      />
    </Card>
  );
}
