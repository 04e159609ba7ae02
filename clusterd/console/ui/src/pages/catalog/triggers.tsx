import { Badge, ErrorMessage } from "../../components/feedback";
import { Card } from "../../components/layout";
import { Table } from "../../components/table";
import type { CatalogObject } from "../../facts/catalog";
import { triggersOn, type Trigger } from "../../facts/routines";
import { routineHref } from "../../lib/route";
import { displayName } from "../../lib/sql";
import { useWatch } from "../../server/watch";

export function Triggers({ object }: { object: CatalogObject }) {
  const { rows, error } = useWatch(triggersOn(object));
  if (rows.length === 0) return <ErrorMessage error={error} />;
  return (
    <Card title="Triggers">
      <Table
        rows={rows}
        columns={[
          { title: "Name", cell: ({ name }) => <strong>{name}</strong> },
          {
            title: "Status",
            cell: ({ status }) => <Badge tone={status === "enabled" ? "good" : "warning"}>{status}</Badge>,
          },
          { title: "Function", cell: functionLink },
          { title: "Definition", wide: true, cell: ({ definition }) => <code>{definition}</code> },
        ]}
      />
    </Card>
  );
}

function functionLink({ function_schema: schema, function_name: name }: Trigger) {
  return <a href={routineHref({ schema, name })}>{displayName({ schema, name })}</a>;
}
