import { isNumeric, orderOf } from "@clusterd/client/order";
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { Chart } from "../../components/chart";
import { Badge, Empty, ErrorMessage } from "../../components/feedback";
import { Card } from "../../components/layout";
import { Table, Value, type TableColumn } from "../../components/table";
import { compact, count, exact, plural, shortened, time } from "../../lib/format";
import { route, setParams } from "../../lib/route";
import { omitsSnapshot } from "../../lib/sql";
import { useStore } from "../../lib/store";
import { sum } from "../../lib/values";
import type { Column, SqlError } from "../../server/protocol";
import type { MarkedEntry } from "./recent-changes";
import { useSubscription, type Snapshot } from "./subscription";

const TONES = {
  starting: "neutral",
  live: "good",
  complete: "neutral",
  stopped: "bad",
  paused: "warning",
  reconnecting: "warning",
} as const;
const SIGNS = { added: "+", removed: "−", changed: "•" };
const ROW_COUNT = "*";

const signed = (copies: number) => (copies > 0 ? SIGNS.added : SIGNS.removed) + String(Math.abs(copies));

export function LiveResult({ sql, stopReason, onRetry }: { sql: string; stopReason?: SqlError; onRetry: () => void }) {
  const latest = useSubscription(sql, stopReason);
  const [paused, setPaused] = useState<Snapshot>();
  const shown = paused ?? latest;
  const { phase, entries } = shown;
  const state = paused ? "paused" : phase;
  // Without the initial rows, the copies are differences from a state that is not known here.
  const relative = omitsSnapshot(sql) || entries.some(({ copies }) => copies < 0);
  const failure = (
    <ErrorMessage error={latest.error}>
      <p>
        Watching has stopped. <button onClick={onRetry}>Try again</button>
      </p>
    </ErrorMessage>
  );
  if (phase === "stopped" && entries.length === 0) return failure;
  const actions = (
    <>
      <Badge tone={TONES[state]}>{state}</Badge>
      {(phase === "live" || phase === "reconnecting") && (
        <button onClick={() => setPaused(paused ? undefined : latest)}>{paused ? "Resume" : "Pause"}</button>
      )}
    </>
  );
  return (
    <>
      {failure}
      <div class="split">
        {relative ? <NetChanges {...shown} actions={actions} /> : <Rows {...shown} actions={actions} />}
        <div class="stack">
          <Trend {...shown} relative={relative} />
          <Changes {...shown} />
        </div>
      </div>
    </>
  );
}

type TableProps = Snapshot & { actions: ComponentChildren };

function Rows({ actions, ...shown }: TableProps) {
  const { phase, entries } = shown;
  return (
    <Card title="Rows" note={plural(sum(entries.map(({ copies }) => copies)), "row")} actions={actions}>
      <Table
        rows={entries}
        columns={columnsOf(shown)}
        rowKey={({ key }) => key}
        rowClass={({ mark }) => mark?.kind}
        empty={
          phase === "starting"
            ? "Waiting for the first rows. A view has none until it is built."
            : "There are no rows now."
        }
      />
    </Card>
  );
}

function NetChanges({ columns, entries, actions }: TableProps) {
  const total = (sign: number) => count(sum(entries.map(({ copies }) => Math.max(sign * copies, 0))));
  return (
    <Card title="Net changes" note={`${total(1)} added, ${total(-1)} removed`} actions={actions}>
      <Table
        rows={entries.filter(({ copies }) => copies !== 0)}
        columns={[{ title: "±", cell: ({ copies }) => signed(copies) }, ...valueColumns(columns)]}
        rowKey={({ key }) => key}
        empty="The rows are the same as when this connection began to watch."
      />
    </Card>
  );
}

function valueColumns(columns: readonly Column[]): TableColumn<MarkedEntry>[] {
  return columns.map((column, index) => ({
    title: column.name,
    note: column.type,
    numeric: isNumeric(column),
    comparator: orderOf(column),
    value: ({ values }) => values[index],
    cell: ({ values, mark }) => {
      const value = <Value value={values[index]} />;
      return mark?.before && mark.before[index] !== values[index] ? <mark>{value}</mark> : value;
    },
  }));
}

function columnsOf({ columns, entries }: Snapshot): TableColumn<MarkedEntry>[] {
  return [
    {
      title: "±",
      cell: ({ mark }) => (
        <span class="sign" title={mark?.kind}>
          {mark && SIGNS[mark.kind]}
        </span>
      ),
    },
    ...valueColumns(columns),
    ...(entries.some(({ copies }) => copies > 1)
      ? [{ title: "Copies", value: ({ copies }: MarkedEntry) => copies, format: count }]
      : []),
  ];
}

function Trend({ columns, samples, relative }: Snapshot & { relative: boolean }) {
  const names = columns.filter(isNumeric).map(({ name }) => name);
  const wanted = useStore(route).params.get("line") ?? names.at(-1) ?? ROW_COUNT;
  const chosen = names.includes(wanted) ? wanted : ROW_COUNT;
  const index = columns.findIndex(({ name }) => name === chosen);
  const labelOf = (name: string) =>
    (relative ? "change in " : "") + (name === ROW_COUNT ? "number of rows" : `sum of ${name}`);
  const values = samples.map(({ rows, sums }) => (chosen === ROW_COUNT ? rows : (sums[index] ?? null)));
  const choice = (
    <select
      aria-label="Column to draw"
      value={chosen}
      onChange={(event) => setParams({ line: event.currentTarget.value })}
    >
      {[...names, ROW_COUNT].map((name) => (
        <option key={name} value={name}>
          {labelOf(name)}
        </option>
      ))}
    </select>
  );
  return (
    <Card title="Over time" actions={choice}>
      <Chart
        times={samples.map(({ epoch }) => epoch)}
        lines={[{ label: labelOf(chosen), values }]}
        format={exact}
        axisFormat={compact}
        fitted
      />
    </Card>
  );
}

function Changes({ log }: Snapshot) {
  return (
    <Card title="Changes" note="the latest first">
      {log.length === 0 && <Empty>Nothing has changed yet.</Empty>}
      <ul class="list changes">
        {log.map(({ values, copies, atMs }, index) => (
          <li key={index} class={copies > 0 ? "good" : "bad"}>
            <b>{signed(copies)}</b>
            <code class="grow">{shortened(values.map((value) => value ?? "NULL").join(", "), 200)}</code>
            <small class="muted">{time(atMs / 1000)}</small>
          </li>
        ))}
      </ul>
    </Card>
  );
}
