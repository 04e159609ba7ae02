import { useLayoutEffect, useState } from "preact/hooks";
import { Editor, SUBMIT_KEYS } from "../../components/editor";
import { Icon } from "../../components/icon";
import { Page, type PageProps } from "../../components/layout";
import { selectedName, setParams } from "../../lib/route";
import { mayHoldSecret, subscribeTo } from "../../lib/sql";
import { ObjectList } from "../catalog/list";
import { LiveRelation } from "./relation";
import { LiveResult } from "./result";

export function LivePage({ params }: PageProps) {
  const name = selectedName(params);
  return name ? <LiveRelation relation={name} /> : <LiveQuery shared={params.get("sql") ?? ""} />;
}

/** Anyone can make up an address, so its SQL (`shared`) only fills the editor. */
function LiveQuery({ shared }: { shared: string }) {
  const [text, setText] = useState(shared);
  const [watched, setWatched] = useState<{ sql: string; address: string; attempt: number }>();
  useLayoutEffect(() => {
    if (shared === watched?.address) return;
    setText(shared);
    setWatched(undefined);
  }, [shared]);

  function watch() {
    if (!text.trim()) return;
    const address = mayHoldSecret(text) ? "" : text;
    setWatched({ sql: subscribeTo(text), address, attempt: (watched?.attempt ?? 0) + 1 });
    setParams({ sql: address });
  }

  return (
    <Page
      title="Live"
      note="Watch the result of a query change, or choose a relation. Settings of the SQL editor, such as search_path, do not apply here."
    >
      <div class="card short">
        <Editor
          text={text}
          example="SELECT customer, sum(amount) FROM orders GROUP BY customer"
          onChange={(draft) => setText(draft.text)}
          onSubmit={watch}
        />
        <footer>
          <button class="primary" onClick={watch}>
            <Icon name="live" />
            Watch <kbd>{SUBMIT_KEYS}</kbd>
          </button>
          {watched && <button onClick={() => setWatched(undefined)}>Stop</button>}
        </footer>
      </div>
      {watched ? (
        <LiveResult key={watched.attempt} sql={watched.sql} onRetry={watch} />
      ) : (
        <ObjectList title="Relations" page="live" types={["materialized view", "view", "table"]} />
      )}
    </Page>
  );
}
