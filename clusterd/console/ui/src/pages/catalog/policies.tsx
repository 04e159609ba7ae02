import { Badge, ErrorMessage, Loaded } from "../../components/feedback";
import { Card } from "../../components/layout";
import { Table } from "../../components/table";
import type { CatalogObject } from "../../facts/catalog";
import { policiesOn, rowSecurityOf } from "../../facts/policies";
import { useWatch } from "../../server/watch";

const MODES = {
  disabled: { tone: "warning", note: "These policies have no effect." },
  enabled: { tone: "good", note: "The owner is not restricted." },
  forced: { tone: "good", note: "The owner is restricted too." },
} as const;

/** Shows nothing for a relation that has neither policies nor row-level security. */
export function Policies({ object }: { object: CatalogObject }) {
  const security = useWatch(rowSecurityOf(object));
  const policies = useWatch(policiesOn(object));
  const [flags] = security.rows;
  if (!flags || (!flags.is_enabled && policies.rows.length === 0))
    return <ErrorMessage error={security.error ?? policies.error} />;
  const mode = !flags.is_enabled ? "disabled" : flags.is_forced ? "forced" : "enabled";
  const { tone, note } = MODES[mode];
  return (
    <Card title="Policies" note={note} actions={<Badge tone={tone}>row-level security {mode}</Badge>}>
      <Loaded watched={policies}>
        <Table
          rows={policies.rows}
          empty="There is no policy, so restricted roles see no rows."
          columns={[
            { title: "Name", cell: ({ name }) => <strong>{name}</strong> },
            { title: "Kind", cell: ({ kind }) => kind },
            { title: "For", cell: ({ command }) => <code>{command}</code> },
            { title: "To", cell: ({ roles }) => roles },
            { title: "Using", wide: true, cell: ({ condition }) => <code>{condition}</code> },
            { title: "With check", wide: true, cell: (policy) => <code>{policy.with_check}</code> },
          ]}
        />
      </Loaded>
    </Card>
  );
}
