import { useMemo } from "preact/hooks";
import { Chart, type Line } from "../../components/chart";
import { Empty, Loaded } from "../../components/feedback";
import { Card } from "../../components/layout";
import type { Sample } from "../../facts/environment";
import { bytes, count, duration, percent } from "../../lib/format";
import { groupBy, sum } from "../../lib/values";
import type { Watched } from "../../server/watch";

const greatest = (values: number[]) => Math.max(...values);

function chartsOf(samples: Sample[]) {
  const moments = groupBy(samples, ({ epoch }) => Math.round(epoch));
  const nodes = [...new Set(samples.map(({ node_id }) => node_id))].sort((a, b) => a - b);
  const combined = (label: string, metric: keyof Sample, combine: (values: number[]) => number): Line => ({
    label,
    values: [...moments.values()].map((moment) => {
      const known = moment.flatMap((sample) => sample[metric] ?? []);
      return known.length > 0 ? combine(known) : null;
    }),
  });
  const perNode = (metric: keyof Sample): Line[] =>
    nodes.map((id) => ({
      label: `node ${id}`,
      values: [...moments.values()].map((moment) => moment.find(({ node_id }) => node_id === id)?.[metric] ?? null),
    }));
  return {
    times: [...moments.keys()],
    charts: [
      {
        title: "Statements",
        note: "per second; errors include refused logins and text that does not parse",
        format: count,
        lines: [combined("executed", "statements", sum), combined("errors", "errors", sum)],
      },
      {
        title: "Latency",
        note: "on the slowest node",
        format: duration,
        lines: [combined("median", "p50", greatest), combined("p99", "p99", greatest)],
      },
      {
        title: "Freshness",
        note: "lower is fresher",
        format: duration,
        lines: [combined("greatest lag", "lag", greatest)],
      },
      { title: "Processor", note: "100 % is one core", format: percent, lines: perNode("cores") },
      { title: "Memory", note: "resident", format: bytes, lines: perNode("resident_bytes") },
    ],
  };
}

export function Charts({ samples }: { samples: Watched<Sample> }) {
  const { times, charts } = useMemo(() => chartsOf(samples.rows), [samples.rows]);
  if (times.length === 0) {
    return (
      <Card title="The last hour">
        <Loaded watched={samples}>
          <Empty>The charts begin in a few seconds, with the first sample.</Empty>
        </Loaded>
      </Card>
    );
  }
  return (
    <div class="charts">
      {charts.map(({ title, note, ...chart }) => (
        <Card key={title} title={title} note={note}>
          <Chart times={times} {...chart} />
        </Card>
      ))}
    </div>
  );
}
