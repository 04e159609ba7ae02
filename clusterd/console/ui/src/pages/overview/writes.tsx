import { Card } from "../../components/layout";
import { Table } from "../../components/table";
import { writeShares } from "../../facts/environment";
import { bytes, count, duration, percent } from "../../lib/format";
import { useWatch } from "../../server/watch";

export function Writes() {
  const { rows } = useWatch(writeShares);
  if (rows.length === 0) return null;
  const busy = rows.reduce((sum, row) => sum + row.apply_busy, 0);
  return (
    <Card title="Writes" note={`shares of the log over the last seconds; the apply thread is ${percent(busy)} busy`}>
      <Table
        rows={rows}
        columns={[
          {
            title: "CLUSTER",
            value: (row) => row.cluster,
            cell: (row) => (row.cluster === "" ? "system" : <strong>{row.cluster}</strong>),
          },
          { title: "Writes a second", value: (row) => row.requests_per_second, format: count },
          { title: "Bytes a second", value: (row) => Math.round(row.bytes_per_second), format: bytes },
          { title: "Share of the log", value: (row) => row.log_share, format: percent },
          { title: "Apply thread", value: (row) => row.apply_busy, format: percent },
          { title: "Mean wait", value: (row) => (row.wait_ms === null ? null : row.wait_ms / 1000), format: duration },
          { title: "Waiting", value: (row) => row.waiting, format: count },
        ]}
      />
    </Card>
  );
}
