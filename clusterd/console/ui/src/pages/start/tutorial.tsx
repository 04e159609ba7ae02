import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { Code } from "../../components/code";
import { Badge, ErrorMessage } from "../../components/feedback";
import { Card } from "../../components/layout";
import { objectHref } from "../../lib/route";
import { execute } from "../../server/connection";
import type { SqlError } from "../../server/protocol";
import { query, text } from "../../server/query";
import { useWatch } from "../../server/watch";

const VIEW = { schema: "console_tour", name: "bids_by_item" };

const CREATE_SOURCE = [
  "CREATE SCHEMA IF NOT EXISTS console_tour",
  `CREATE SOURCE console_tour.house
  FROM LOAD GENERATOR AUCTION
    (TICK INTERVAL '500ms', UP TO 7200)
  FOR ALL TABLES`,
];
const CREATE_VIEW = [
  `CREATE MATERIALIZED VIEW console_tour.bids_by_item AS
  SELECT a.item, max(b.amount) AS best, count(*) AS bids
  FROM console_tour.auctions a
  JOIN console_tour.bids b ON b.auction_id = a.id
  GROUP BY a.item`,
];
const CLEAN_UP = ["DROP SCHEMA console_tour CASCADE"];

const created = query({
  title: "What the tutorial has created",
  everyMs: 1000,
  sql: `
    SELECT o.name FROM mz_objects o JOIN mz_schemas s ON s.id = o.schema_id
    WHERE s.name = 'console_tour' ORDER BY 1`,
  columns: { name: text },
});

export function Tutorial() {
  const { rows, loading } = useWatch(created);
  const hasSource = rows.some(({ name }) => name === "house");
  const hasView = rows.some(({ name }) => name === VIEW.name);
  return (
    <div class="stack">
      <Step title="1. Make data" statements={CREATE_SOURCE} possible={!loading} done={hasSource}>
        A load generator plays an auction house for an hour: twice a second, it adds an auction and its bids.
      </Step>
      <Step title="2. Create a view" statements={CREATE_VIEW} possible={hasSource} done={hasView}>
        A materialized view is always current. Only what has changed is computed again.
      </Step>
      <Card
        title="3. Watch it change"
        actions={
          hasView ? (
            <a class="button primary" href={objectHref("live", VIEW)}>
              Watch live
            </a>
          ) : (
            <button disabled>Watch live</button>
          )
        }
      >
        <p>
          Each new bid changes a row.{" "}
          {hasView && (
            <>
              Afterwards, see <a href={objectHref("catalog", VIEW)}>what feeds the view</a> and{" "}
              <a href={objectHref("inside", VIEW)}>where it spends its time</a>.
            </>
          )}
        </p>
      </Card>
      <Step title="4. Clean up" statements={CLEAN_UP} possible={hasSource} destructive>
        This drops the tutorial's schema, and everything that depends on it.
      </Step>
    </div>
  );
}

interface StepProps {
  title: string;
  statements: string[];
  possible: boolean;
  done?: boolean;
  destructive?: boolean;
  children: ComponentChildren;
}

function Step({ title, statements, possible, done, destructive, children }: StepProps) {
  const [running, setRunning] = useState(false);
  const [error, setError] = useState<SqlError>();
  async function run() {
    setRunning(true);
    let failure: SqlError | undefined;
    for (const sql of statements) failure ??= await execute(sql);
    setError(failure);
    setRunning(false);
  }
  const button = (
    <button
      class={possible && !destructive ? "primary" : undefined}
      disabled={!possible || running}
      onClick={() => void run()}
    >
      Run
    </button>
  );
  return (
    <Card title={title} actions={done ? <Badge tone="good">done</Badge> : button}>
      <p>{children}</p>
      {!done && <ErrorMessage error={error} />}
      <Code text={statements.map((sql) => `${sql};`).join("\n")} />
    </Card>
  );
}
