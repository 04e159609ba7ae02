import { Code } from "../../components/code";
import { Loaded } from "../../components/feedback";
import { Card, Facts, Page } from "../../components/layout";
import type { CatalogObject } from "../../facts/catalog";
import { detailsOf } from "../../facts/routines";
import { displayName } from "../../lib/sql";
import { useWatch } from "../../server/watch";

/** The page of a function, procedure or aggregate. */
export function RoutineDetails({ routine }: { routine: CatalogObject }) {
  const watched = useWatch(detailsOf(routine));
  const details = watched.rows[0];
  return (
    <Page title={displayName(routine)} note={details?.comment}>
      <Facts
        facts={{
          Type: routine.type,
          Result: details?.result,
          Language: details?.language,
          Security: details?.is_definer && "SECURITY DEFINER",
          Schema: routine.schema,
          Owner: routine.owner,
        }}
      />
      <Loaded watched={watched}>
        <Card title="Signature">
          <Code text={details?.signature ?? ""} />
        </Card>
        <Card title="Definition">
          <Code text={details?.definition ?? ""} />
        </Card>
      </Loaded>
    </Page>
  );
}
