import { useRef, useState } from "preact/hooks";
import { Callout } from "../../components/feedback";
import { Page } from "../../components/layout";
import { idOf } from "../../facts/catalog";
import { lagging } from "../../facts/health";
import { duration } from "../../lib/format";
import { href, objectHref } from "../../lib/route";
import { displayName, qualified, type Name } from "../../lib/sql";
import { useWatch } from "../../server/watch";
import { LiveResult } from "./result";

const GONE = { message: "This relation was dropped or renamed." };

export function LiveRelation({ relation }: { relation: Name }) {
  const [attempt, setAttempt] = useState(0);
  const actions = (
    <>
      <a class="button" href={href("live", { sql: `SELECT * FROM ${qualified(relation)}` })}>
        Edit as a query
      </a>
      <a class="button" href={objectHref("catalog", relation)}>
        In the catalog
      </a>
    </>
  );
  return (
    <Page
      title={displayName(relation)}
      note="Live: every commit shows here, through whichever node it came."
      actions={actions}
    >
      <Attempt key={attempt} relation={relation} onRetry={() => setAttempt(attempt + 1)} />
    </Page>
  );
}

/** A subscription outlives a rename, so this also watches which object has the name. */
function Attempt({ relation, onRetry }: { relation: Name; onRetry: () => void }) {
  const { rows, error } = useWatch(idOf(relation));
  const id = rows[0]?.id;
  const firstId = useRef(id);
  firstId.current ??= id;
  const isGone = !error && id !== firstId.current;
  const lag = useWatch(lagging).rows.find((object) => object.id === id && object.seconds !== null);
  return (
    <>
      {lag && (
        <Callout tone="warning">
          These rows are {duration(lag.seconds)} behind. <a href={objectHref("inside", relation)}>See why</a>.
        </Callout>
      )}
      <LiveResult sql={`SUBSCRIBE ${qualified(relation)}`} stopReason={isGone ? GONE : undefined} onRetry={onRetry} />
    </>
  );
}
