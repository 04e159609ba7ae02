import { useMemo } from "preact/hooks";
import { Loaded } from "../../components/feedback";
import { Card } from "../../components/layout";
import { Table } from "../../components/table";
import * as catalog from "../../facts/catalog";
import { isRoutine, ROUTINE_TYPES, routines } from "../../facts/routines";
import { bytes, count } from "../../lib/format";
import { href, objectHref, route, routineHref, setParams } from "../../lib/route";
import { useStore } from "../../lib/store";
import { useWatch, type Watched } from "../../server/watch";
import { statusBadge, useStatuses } from "./status";

export function useSizes(): (object: catalog.CatalogObject) => number | undefined {
  const { rows } = useWatch(catalog.sizes);
  const sizes = useMemo(() => new Map(rows.map((row) => [row.oid, row.bytes])), [rows]);
  return (object) => (object.type === "table" || catalog.hasDataflow(object) ? sizes.get(object.oid) : undefined);
}

function useObjects(withRoutines: boolean): Watched<catalog.CatalogObject> {
  const objects = useWatch(catalog.objects);
  const more = useWatch(withRoutines ? routines : undefined);
  if (!withRoutines) return objects;
  return {
    rows: [...objects.rows, ...more.rows],
    loading: objects.loading || more.loading,
    truncated: objects.truncated || more.truncated,
    error: objects.error ?? more.error,
  };
}

/** The objects of some types, each with a link to `page`. */
export function ObjectList({ title, page, types }: { title: string; page: string; types: string[] }) {
  const { params } = useStore(route);
  const search = params.get("search") ?? "";
  const type = params.get("type") ?? "";
  const objects = useObjects(types.some((name) => ROUTINE_TYPES.includes(name)));
  const statusOf = useStatuses();
  const sizeOf = useSizes();
  const all = objects.rows.filter((object) => types.includes(object.type));
  const found = all.filter(
    (object) =>
      (!type || object.type === type) && `${object.schema}.${object.name}`.toLowerCase().includes(search.toLowerCase()),
  );

  const filters = (
    <div class="row">
      <input
        type="search"
        aria-label="Search by name"
        placeholder="Search by name"
        value={search}
        onInput={(event) => setParams({ search: event.currentTarget.value })}
      />
      <select aria-label="Type" value={type} onChange={(event) => setParams({ type: event.currentTarget.value })}>
        <option value="">All types</option>
        {types.map((name) => (
          <option key={name}>{name}</option>
        ))}
      </select>
    </div>
  );
  const empty =
    all.length > 0 ? (
      "Nothing matches."
    ) : (
      <>
        This database has none yet. <a href={href("start")}>Take the tutorial</a>, or{" "}
        <a href={href("sql")}>create one in SQL</a>.
      </>
    );
  return (
    <Card title={title} note={all.length > 0 && count(found.length)} actions={filters}>
      <Loaded watched={objects}>
        <Table
          rows={found}
          rowKey={({ id }) => id}
          empty={empty}
          columns={[
            {
              title: "Name",
              value: ({ name }) => name,
              cell: (object) => (
                <a href={isRoutine(object) ? routineHref(object) : objectHref(page, object)}>{object.name}</a>
              ),
            },
            { title: "Schema", value: (object) => object.schema },
            { title: "Type", value: (object) => object.type },
            {
              title: "Status",
              value: (object) => statusOf(object)?.label,
              cell: (object) => statusBadge(statusOf(object)),
            },
            { title: "CLUSTER", value: (object) => object.cluster },
            { title: "Owner", value: (object) => object.owner },
            { title: "Size", value: sizeOf, format: bytes },
          ]}
        />
      </Loaded>
    </Card>
  );
}
