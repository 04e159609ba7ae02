import { Badge, ErrorMessage } from "../../components/feedback";
import { Facts } from "../../components/layout";
import type { CatalogObject } from "../../facts/catalog";
import { storageOf } from "../../facts/storage";
import { bytes, count, plural } from "../../lib/format";
import { useWatch } from "../../server/watch";

export function TableStorage({ object }: { object: CatalogObject }) {
  const { rows, error } = useWatch(storageOf(object));
  const [table] = rows;
  if (!table) return <ErrorMessage error={error} />;
  const { parts, runs, trees, min_copies, under_replicated_parts, pending_merge_bytes, pending_trees } = table;
  return (
    <Facts
      facts={{
        "In memory": bytes(table.tail_bytes),
        "In parts on disk": parts > 0 ? bytes(table.disk_bytes) : "nothing",
        Layout: parts > 0 && `${plural(trees, "tree")}, ${plural(runs, "run")}, ${plural(parts, "part")}`,
        "Fewest copies": parts > 0 && (
          <Badge tone={under_replicated_parts > 0 ? "warning" : "good"}>{count(min_copies)}</Badge>
        ),
        "To be merged": parts > 0 && bytes(pending_merge_bytes),
        "Being built": pending_trees > 0 && plural(pending_trees, "tree"),
      }}
    />
  );
}
