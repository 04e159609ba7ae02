//! The tables of sources that follow MySQL.

use super::await_upstream;
use super::draft::{ComparedTable, Draft, copied_columns};
use super::migration::{self, Migration, Refusals};
use catalog::source::TableOrigin;
use connector_config::mysql::{source, stored};
use connector_config::to_sql_error;
use mysql::{Found, FoundTable, Source, Table, check_copy, inspect};
use planner::statement::{IngestPlan, NewTable, WantedTable};
use repr::error::Result;
use repr::{Feature, GlobalId, Level, SqlError, SqlState};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use std::collections::{BTreeMap, BTreeSet};

pub(super) async fn ingest(
    attempt: &mut Attempt<'_>,
    plan: &IngestPlan,
    connection: GlobalId,
    point: &ReadPoint,
    known: &mut Option<Found>,
) -> Result<Refusals> {
    let (outside, clock) = (
        attempt.adapter.upstream_context(&point.state),
        &attempt.adapter.host().clock,
    );
    let source = source(outside, plan.source.id, connection)?;
    let found: &Found = match known {
        Some(found) => found,
        None => known.insert(
            await_upstream(attempt.cancel, async {
                inspect(&source.server, clock).await.map_err(to_sql_error)
            })
            .await?,
        ),
    };
    let (tables, refusals) = migration::apply(attempt, plan, point, |draft, obstacles| {
        let (mut tables, mut as_text) = (BTreeMap::new(), vec![]);
        draft.migrate(obstacles, |draft, own| {
            let old = source
                .tables
                .get(&own.id)
                .zip(point.state.catalog().rules.upstream_of(own.id));
            let (old, upstream) = old.ok_or_else(SqlError::conflict)?;
            let (table, migration) = successor(draft, own, old, &upstream.origin, found)?;
            tables.insert(own.id, table);
            Ok((migration.copies || migration.origin != upstream.origin).then_some(migration))
        })?;
        let names = found
            .tables
            .iter()
            .map(|table| (&*table.schema, &*table.name));
        let mut collations = BTreeSet::new();
        draft.create_wanted(names, |draft, wanted| {
            let found = find(found, &wanted.schema, &wanted.name)?;
            let (id, table) = create(draft, wanted, found, &mut as_text)?;
            collations.extend(
                table
                    .columns
                    .iter()
                    .filter_map(|column| found.collation(&column.name))
                    .map(str::to_owned),
            );
            tables.insert(id, table);
            Ok(())
        })?;
        draft.warn_of_collations(collations, false);
        draft.warn_of_all(
            "columns of types that are not supported arrive as text",
            &as_text,
            "EXCLUDE COLUMNS leaves columns out.",
        );
        Ok((!draft.is_automatic()).then_some(tables))
    })?;
    if let Some(tables) = tables {
        let copied = Source { tables, ..source };
        await_upstream(attempt.cancel, async {
            check_copy(&copied, clock).await.map_err(to_sql_error)
        })
        .await?;
    }
    Ok(refusals)
}

fn create(
    draft: &mut Draft<'_>,
    wanted: WantedTable,
    found: &FoundTable,
    as_text: &mut Vec<String>,
) -> Result<(GlobalId, Table)> {
    let [mut text, excluded] = draft.wishes(&wanted);
    let (schema, name) = (&*wanted.schema, &*wanted.name);
    for column in found.only_as_text() {
        if !text
            .iter()
            .chain(&excluded)
            .any(|listed| listed.to_lowercase() == column.to_lowercase())
        {
            as_text.push(format!("{schema}.{name}.{column}"));
            text.push(column);
        }
    }
    let mut table = found.select(&text, &excluded).map_err(to_sql_error)?;
    table.copy_gives_way = draft.is_automatic();
    check_level(found, draft.level())?;
    draft.check_once(&wanted, |other| other.reference() == Some((schema, name)))?;
    let id = draft.create(NewTable {
        into: wanted.into,
        columns: copied_columns(table.columns.iter().map(|c| (&c.name, &c.ty)), &table.key),
        key: table.key.clone(),
        origin: stored(&table, found, draft.level()),
    })?;
    Ok((id, table))
}

/// The catalog of MySQL cannot prove that values have stayed, so every change of a column is a copy.
fn successor(
    draft: &Draft<'_>,
    own: &ComparedTable<'_>,
    old: &Table,
    origin: &TableOrigin,
    found: &Found,
) -> Result<(Table, Migration)> {
    let found = find(found, &old.schema, &old.name)?;
    let (names, mut added) = (found.column_names(), own.added_names());
    // A new name may be that of an excluded column that was renamed.
    if let TableOrigin::TrackedMySql(_, tracking) = origin
        && draft.adds_columns()
        && tracking.ignored.iter().all(|name| names.contains(&&**name))
    {
        let new = names
            .iter()
            .filter(|name| tracking.ignored.iter().all(|ignored| ignored != *name));
        added.extend(new.map(|name| (*name, false)));
    }
    let mut table = found.successor(old, &added).map_err(to_sql_error)?;
    check_level(found, draft.level())?;
    table
        .columns
        .iter()
        .try_for_each(|column| own.check_type(&column.name, &column.ty))?;
    let upstream = |table: &Table| {
        Vec::from_iter(
            table
                .columns
                .iter()
                .map(|of| (of.name.clone(), of.upstream_type.clone())),
        )
    };
    let copies =
        own.copies || own.is_reported || upstream(&table) != upstream(old) || table.key != old.key;
    if copies {
        table.copy_gives_way = draft.is_automatic();
    } else {
        table = old.clone();
    }
    let migration = Migration {
        table: own.id,
        origin: stored(&table, found, draft.level()),
        types: table
            .columns
            .iter()
            .map(|column| column.ty.clone())
            .collect(),
        key: table.key.clone(),
        collations: vec![],
        copies,
    };
    Ok((table, migration))
}

/// An older node that takes over would fail a table with cascading keys.
fn check_level(table: &FoundTable, level: Level) -> Result<()> {
    if table.has_cascades && !level.has(Feature::MysqlCascades) {
        Err(SqlError::needs_upgrade(
            "a table with cascading foreign keys",
        ))
    } else {
        Ok(())
    }
}

fn find<'a>(found: &'a Found, schema: &str, name: &str) -> Result<&'a FoundTable> {
    let table = found
        .tables
        .iter()
        .find(|table| table.schema == schema && table.name == name);
    table.ok_or_else(|| {
        SqlError::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            format!("table {schema}.{name} does not exist upstream"),
        )
        .with_hint("The user needs SELECT on it. Put names with capital letters in double quotes.")
    })
}
