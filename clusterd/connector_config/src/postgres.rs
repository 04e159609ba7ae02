//! Sources that follow PostgreSQL, and sinks that write to it.

use super::{Options, UpstreamContext, key_of};
use catalog::sink::{MirrorTable, SinkKind};
use catalog::source::{
    PostgresColumn, PostgresRevision, PostgresSource, PostgresTable, TableOrigin,
};
use catalog::{Catalog, Item, Origin, Sink};
use connect::postgres::{
    Column, FollowedPublication, Limits, Revision, SinkColumn, SinkTable, Source, Table, Upstream,
};
use repr::error::Result;
use repr::{Feature, GlobalId, Level, SqlError};
use state::State;
use std::collections::BTreeMap;

const PORT: u16 = 5432;

pub(super) fn upstream(options: Options<'_>) -> Result<Upstream> {
    Ok(Upstream {
        host: options.required("host")?,
        port: options.port(PORT)?,
        database: options.required("database")?,
        user: options.required("user")?,
        password: options.text("password")?,
        tls: options.tls(options.ssl_mode()?)?,
        guard: options.guard(),
    })
}

/// The replication slot of a source, if it follows PostgreSQL. The name is not stored: an
/// environment that was restored from a backup must not use the slot of the one that was backed up.
pub fn slot(state: &State, source: &Item) -> Option<String> {
    let has_slot = matches!(source.origin(), Some(Origin::Postgres(_)));
    has_slot.then(|| format!("clusterd_{:032x}_{}", state.environment(), source.id.0))
}

fn origin(source: &Item) -> Result<&PostgresSource> {
    match source.origin() {
        Some(Origin::Postgres(origin)) => Ok(origin),
        _ => Err(SqlError::conflict()),
    }
}

/// The server that a source follows.
pub fn server(outside: UpstreamContext<'_>, source: &Item) -> Result<Upstream> {
    upstream(Options::by_id(outside, origin(source)?.connection)?)
}

pub fn source(outside: UpstreamContext<'_>, item: &Item) -> Result<Source> {
    Ok(Source {
        upstream: server(outside, item)?,
        publication: origin(item)?.publication.clone(),
        slot: slot(outside.state, item).ok_or_else(SqlError::conflict)?,
        tables: tables(outside.state.catalog(), item.id),
        limits: Limits {
            copy_bytes_max: super::copy_bytes_max(outside.state.catalog()),
            ..Limits::default()
        },
    })
}

fn tables(catalog: &Catalog, source: GlobalId) -> BTreeMap<GlobalId, Table> {
    let table = |item: &Item, origin: &TableOrigin| {
        let (upstream, revisions) = parts(origin)?;
        let mut revisions = revisions.iter().map(|stored| Revision {
            expression: stored.expression,
            rewrites: stored.rewrites.clone(),
        });
        let columns = item.columns()?.iter().zip(&upstream.columns);
        let columns = columns.map(|(column, PostgresColumn { name, number, ty })| Column {
            name: name.clone(),
            number: *number,
            ty: column.ty.clone(),
            upstream_type: *ty,
            revision: revisions.next(),
        });
        Some(Table {
            oid: upstream.oid,
            published_by: upstream.published_by,
            schema: upstream.schema.clone(),
            name: upstream.name.clone(),
            columns: columns.collect(),
            key: key_of(item),
            tracking: if let TableOrigin::TrackedPostgres(_, tracking) = origin {
                Some((**tracking).clone())
            } else {
                None
            },
        })
    };
    let tables = super::tables(catalog, source);
    tables
        .filter_map(|(item, upstream)| Some((item.id, table(item, &upstream.origin)?)))
        .collect()
}

/// The upstream table, and the revisions of its columns if they were stored.
pub fn parts(origin: &TableOrigin) -> Option<(&PostgresTable, &[PostgresRevision])> {
    match origin {
        TableOrigin::Postgres(table) | TableOrigin::TrackedPostgres(table, _) => Some((table, &[])),
        TableOrigin::PostgresWithRevisions(table, revisions) => Some((table, revisions)),
        TableOrigin::MySql(_)
        | TableOrigin::TrackedMySql(..)
        | TableOrigin::Topic(_)
        | TableOrigin::Errors
        | TableOrigin::Generated(_) => None,
    }
}

/// The catalog's record of an upstream table.
pub fn stored(table: &Table, level: Level) -> TableOrigin {
    let column = |column: &Column| PostgresColumn {
        name: column.name.clone(),
        number: column.number,
        ty: column.upstream_type,
    };
    let revision = |column: &Column| {
        let Revision {
            expression,
            rewrites,
        } = column.revision.clone()?;
        Some(PostgresRevision {
            expression,
            rewrites,
        })
    };
    let upstream = PostgresTable {
        oid: table.oid,
        published_by: table.published_by,
        schema: table.schema.clone(),
        name: table.name.clone(),
        columns: table.columns.iter().map(column).collect(),
    };
    if let Some(tracking) = &table.tracking {
        return TableOrigin::TrackedPostgres(upstream, Box::new(tracking.clone()));
    }
    match table.columns.iter().map(revision).collect() {
        Some(revisions) if level.has(Feature::PostgresColumnRevisions) => {
            TableOrigin::PostgresWithRevisions(upstream, revisions)
        }
        Some(_) | None => TableOrigin::Postgres(upstream),
    }
}

pub fn sink_table(
    outside: UpstreamContext<'_>,
    id: GlobalId,
    sink: &Sink,
    table: &MirrorTable,
) -> Result<SinkTable> {
    let target = upstream(Options::by_id(outside, sink.connection)?)?;
    let publications = outside
        .state
        .catalog()
        .items
        .sources()
        .filter_map(|source| {
            Some(FollowedPublication {
                name: origin(source).ok()?.publication.clone(),
                source: source.name.clone(),
                has_same_address: server(outside, source)
                    .is_ok_and(|server| server.is_same_database(&target)),
                slot: slot(outside.state, source)?,
            })
        });
    let columns = sink.sent.iter().map(|column| SinkColumn {
        name: column.name.clone(),
        ty: column.ty.clone(),
        nullable: column.nullable,
    });
    Ok(SinkTable {
        publications: publications.collect(),
        server: target,
        schema: table.schema.clone(),
        name: table.name.clone(),
        columns: columns.collect(),
        key: sink.encoding.key.clone(),
        replaces_rows: table.replaces_rows,
        sink: super::sink_id(outside.state, id),
        as_of: sink.as_of,
        first_as_of: sink.options.first_as_of.unwrap_or(sink.as_of),
    })
}

/// The sinks that write to the database at this address, with their tables.
pub fn sinks_into<'a>(
    outside: UpstreamContext<'a>,
    server: &Upstream,
) -> impl Iterator<Item = (&'a Item, &'a MirrorTable)> {
    outside
        .state
        .catalog()
        .items
        .sources()
        .filter_map(move |item| {
            let sink = item.sink()?;
            let SinkKind::Postgres(table) = sink.kind() else {
                return None;
            };
            let target = Options::by_id(outside, sink.connection)
                .and_then(upstream)
                .ok()?;
            target.is_same_database(server).then_some((&**item, table))
        })
}
