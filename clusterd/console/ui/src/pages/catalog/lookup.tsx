import type { JSX } from "preact";
import { Empty, Loaded } from "../../components/feedback";
import { Page } from "../../components/layout";
import { objects, type CatalogObject } from "../../facts/catalog";
import { href } from "../../lib/route";
import { displayName, type Name } from "../../lib/sql";
import type { Query } from "../../server/query";
import { useWatch } from "../../server/watch";

/** Finds the object that an address names, or says that there is none. */
export function Lookup({
  name,
  among = objects,
  children,
}: {
  name: Name;
  among?: Query<CatalogObject>;
  children: (object: CatalogObject, all: CatalogObject[]) => JSX.Element;
}) {
  const all = useWatch(among);
  const found = all.rows.find((object) => object.schema === name.schema && object.name === name.name);
  if (found) return children(found, all.rows);
  return (
    <Page title={displayName(name)}>
      <Loaded watched={all}>
        <Empty>
          This database has no object of this name. It may have been dropped or renamed.{" "}
          <a href={href("catalog")}>See the catalog</a>.
        </Empty>
      </Loaded>
    </Page>
  );
}
