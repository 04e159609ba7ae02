import { Code } from "../../components/code";
import { Badge, Loaded, Share } from "../../components/feedback";
import { Card, Page, Tabs, type PageProps } from "../../components/layout";
import { Table, Value } from "../../components/table";
import * as activity from "../../facts/activity";
import { count, dateTime, duration, sentence } from "../../lib/format";
import { href } from "../../lib/route";
import { sum } from "../../lib/values";
import { useWatch } from "../../server/watch";
import { Sessions } from "./sessions";

const TABS = new Map([
  ["Sessions", Sessions],
  ["Statements", Statements],
  ["Events", Events],
]);

export function ActivityPage({ params }: PageProps) {
  const current = params.get("tab") ?? "Sessions";
  const Content = TABS.get(current) ?? Sessions;
  return (
    <Page title="Activity" note="What runs on all nodes, and what has happened.">
      <Tabs names={[...TABS.keys()]} current={current} hrefOf={(tab) => href("activity", { tab })} />
      <Content />
    </Page>
  );
}

function Statements() {
  const statements = useWatch(activity.statements);
  const advice = useWatch(activity.viewAdvice);
  const totalMs = sum(statements.rows.map((row) => row.total_exec_time));
  return (
    <Card title="Statements by fingerprint" note="those that have taken the most time">
      <Loaded watched={statements}>
        <Table
          rows={statements.rows}
          empty="No statement has run yet."
          columns={[
            {
              title: "Statement",
              wide: true,
              value: (row) => row.query,
              cell: (row) => (
                <>
                  <Value value={row.query} />
                  {advice.rows
                    .filter(({ id }) => id === row.id)
                    .map((view) => (
                      <details key={view.advice}>
                        <summary>A view would serve this statement</summary>
                        <Code text={`${view.advice};`} />
                        {view.notices}
                      </details>
                    ))}
                </>
              ),
            },
            { title: "Role", value: (row) => row.role },
            { title: "Calls", value: (row) => row.calls, format: count },
            { title: "Rows", value: (row) => row.rows, format: count },
            { title: "Mean", value: (row) => row.mean_exec_time / 1000, format: duration },
            { title: "Longest", value: (row) => row.max_exec_time / 1000, format: duration },
            {
              title: "Total",
              numeric: true,
              value: (row) => row.total_exec_time,
              cell: (row) => (
                <Share share={row.total_exec_time / totalMs}>{duration(row.total_exec_time / 1000)}</Share>
              ),
            },
          ]}
        />
      </Loaded>
    </Card>
  );
}

function Events() {
  const events = useWatch(activity.events);
  return (
    <Card title="Recent events" note="elections, nodes and DDL">
      <Loaded watched={events}>
        <Table
          rows={events.rows}
          empty="Nothing has happened yet."
          columns={[
            { title: "Time", value: ({ epoch }) => Math.round(epoch * 1000), cell: ({ epoch }) => dateTime(epoch) },
            {
              title: "Kind",
              value: ({ kind }) => kind,
              cell: ({ kind }) => <Badge tone={kind === "ddl" ? "neutral" : "warning"}>{kind}</Badge>,
            },
            { title: "Event", wide: true, cell: ({ message }) => sentence(message) },
          ]}
        />
      </Loaded>
    </Card>
  );
}
