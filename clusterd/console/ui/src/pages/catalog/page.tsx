import { Code } from "../../components/code";
import { ErrorMessage, Loaded } from "../../components/feedback";
import { Card, Facts, Page, type PageProps } from "../../components/layout";
import { Table } from "../../components/table";
import {
  columnsOf,
  commentOn,
  definitionOf,
  hasDataflow,
  privilegesOn,
  probeOf,
  TYPES,
  type CatalogObject,
} from "../../facts/catalog";
import { ROUTINE_TYPES, routines } from "../../facts/routines";
import { bytes } from "../../lib/format";
import { href, objectHref, selectedName } from "../../lib/route";
import { displayName, qualified } from "../../lib/sql";
import { NOT_PERMITTED } from "../../server/protocol";
import { useWatch } from "../../server/watch";
import { Graph } from "./graph";
import { ObjectList, useSizes } from "./list";
import { Lookup } from "./lookup";
import { Policies } from "./policies";
import { RoutineDetails } from "./routine";
import { NO_PROGRESS, SOURCE_STOPPED, statusBadge, useStatuses } from "./status";
import { TableStorage, ViewStorage } from "./storage";
import { Triggers } from "./triggers";

export function CatalogPage({ params, hello }: PageProps) {
  const name = selectedName(params);
  if (name) return <Lookup name={name}>{(object, all) => <Details object={object} all={all} />}</Lookup>;
  const routine = selectedName(params, "routine");
  if (routine)
    return (
      <Lookup name={routine} among={routines}>
        {(found) => <RoutineDetails routine={found} />}
      </Lookup>
    );
  return (
    <Page
      title="Catalog"
      note={`The tables, views, indexes, sources, sinks and routines of database ${hello.database}.`}
    >
      <ObjectList title="Objects" page="catalog" types={[...TYPES, ...ROUTINE_TYPES]} />
    </Page>
  );
}

function Details({ object, all }: { object: CatalogObject; all: CatalogObject[] }) {
  const statusOf = useStatuses();
  const status = statusOf(object);
  const size = useSizes()(object);
  const columns = useWatch(columnsOf(object));
  const definition = useWatch(definitionOf(object));
  const privileges = useWatch(privilegesOn(object));
  const comment = useWatch(commentOn(object)).rows[0]?.comment;
  // A read of a view that is behind or being built would wait. One that was stopped fails with the reason.
  const answersAtOnce = status?.tone === "good" || status === SOURCE_STOPPED || status === NO_PROGRESS;
  const probe = useWatch(object.type === "materialized view" && answersAtOnce ? probeOf(object) : undefined);
  const isRefused = probe.error?.code === NOT_PERMITTED;
  const fails = probe.error && !isRefused;

  const actions = (
    <>
      {object.type !== "index" && columns.rows.length > 0 && (
        <>
          <a class="button primary" href={objectHref("live", object)}>
            Watch live
          </a>
          <a class="button" href={href("sql", { sql: `SELECT * FROM ${qualified(object)} LIMIT 100;` })}>
            Query
          </a>
        </>
      )}
      {hasDataflow(object) && (
        <a class="button" href={objectHref("inside", object)}>
          Look inside
        </a>
      )}
    </>
  );
  return (
    <Page title={displayName(object)} note={comment} actions={actions}>
      {!fails && <ErrorMessage error={status?.error} />}
      <ErrorMessage error={probe.error} tone={isRefused ? "neutral" : "bad"}>
        <p>{isRefused ? "Your role cannot check this view for errors." : "Reading this view fails with this error."}</p>
      </ErrorMessage>
      <Facts
        facts={{
          Type: object.type,
          Status: statusBadge(fails ? { tone: "bad", label: "unreadable" } : status),
          Size: status !== NO_PROGRESS && size !== undefined && bytes(size),
          CLUSTER: object.cluster,
          Schema: object.schema,
          Owner: object.owner,
        }}
      />
      {(object.type === "table" || object.type === "source") && <TableStorage object={object} />}
      <Graph centre={object.id} objects={all} statusOf={statusOf} />
      {hasDataflow(object) && <ViewStorage object={object} />}
      <div class="split">
        <Card title="Columns">
          <Loaded watched={columns}>
            <Table
              rows={columns.rows}
              empty="It has no columns of its own."
              columns={[
                { title: "Name", cell: ({ name }) => <strong>{name}</strong> },
                { title: "Type", cell: ({ type, nullable }) => <code>{nullable ? type : `${type} not null`}</code> },
                { title: "Default", cell: (column) => <code>{column.default}</code> },
                { title: "Comment", wide: true, cell: (column) => column.comment },
              ]}
            />
          </Loaded>
        </Card>
        <Card title="Privileges">
          <Loaded watched={privileges}>
            <Table
              rows={privileges.rows}
              empty="None are granted."
              columns={[
                { title: "Role", cell: ({ role }) => <strong>{role}</strong> },
                { title: "May", wide: true, cell: (grant) => <code>{grant.privileges}</code> },
              ]}
            />
          </Loaded>
        </Card>
      </div>
      {(object.type === "table" || object.type === "materialized view") && <Policies object={object} />}
      {(object.type === "table" || object.type === "view") && <Triggers object={object} />}
      <Card title="Definition">
        <Loaded watched={definition}>
          <Code text={definition.rows[0]?.create_sql ?? ""} />
        </Loaded>
      </Card>
    </Page>
  );
}
