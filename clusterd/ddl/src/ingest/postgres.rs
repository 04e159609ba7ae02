//! The tables of sources that follow PostgreSQL, and of sinks that write to it.

use super::await_upstream;
use super::draft::{ComparedTable, Draft, copied_columns};
use super::migration::{self, Migration, Obstacles, Refusals};
use catalog::rules::Rule;
use connect::postgres::{
    Found, FoundTable, SinkTable, Source, StandbyRole, Successor, Table, Wishes, check_copy,
};
use connector_config::postgres::{parts, sinks_into, source, stored};
use connector_config::{UpstreamContext, sink_id, to_sql_error};
use host::Clock;
use planner::statement::{IngestPlan, NewTable, WantedTable};
use planner::types::collation::has_collation;
use repr::error::Result;
use repr::{Feature, GlobalId, Notice, SchemaId, SqlError, SqlState};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(super) async fn ingest(
    attempt: &mut Attempt<'_>,
    plan: &IngestPlan,
    point: &ReadPoint,
    known: &mut Option<Found>,
) -> Result<Refusals> {
    let (outside, clock) = (
        attempt.adapter.upstream_context(&point.state),
        &attempt.adapter.host().clock,
    );
    let source = source(outside, &plan.source)?;
    let found: &Found = match known {
        Some(found) => found,
        None => known.insert(await_upstream(attempt.cancel, inspect(&source, clock)).await?),
    };
    let (tables, refusals) = migration::apply(attempt, plan, point, |draft, obstacles| {
        let comparison = Comparison {
            outside,
            source: &source,
            found,
            obstacles,
            copied: BTreeMap::new(),
            as_text: vec![],
            collations: BTreeSet::new(),
        };
        comparison.fill(draft)
    })?;
    if !tables.is_empty() {
        let copied = Source {
            tables,
            ..source.clone()
        };
        await_upstream(attempt.cancel, async {
            check_copy(&copied, found, clock)
                .await
                .map_err(to_sql_error)
        })
        .await?;
    }
    if point.state.catalog().item(plan.source.id).is_none() {
        let role = async {
            StandbyRole::at(&source.upstream, clock)
                .await
                .map_err(to_sql_error)
        };
        if let Some(message) = await_upstream(attempt.cancel, role).await?.warning() {
            attempt
                .messages
                .notice_once(Notice::warning(SqlState::WARNING, message));
        }
    }
    Ok(refusals)
}

async fn inspect(source: &Source, clock: &Arc<dyn Clock>) -> Result<Found> {
    source.inspect(clock).await.map_err(|error| match error {
        // A runner waits for the setting, but the server is not out of reach.
        connect::Error::WalLevel(_) => {
            to_sql_error(error).with_sqlstate(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE)
        }
        error => to_sql_error(error),
    })
}

/// Drafts the changes of a source from the tables of its publication.
struct Comparison<'a> {
    outside: UpstreamContext<'a>,
    source: &'a Source,
    found: &'a Found,
    obstacles: &'a Obstacles,
    /// The tables that are created or changed.
    copied: BTreeMap<GlobalId, Table>,
    /// The new columns whose types are unknown here.
    as_text: Vec<String>,
    /// The collations of new columns that order text otherwise.
    collations: BTreeSet<String>,
}

impl Comparison<'_> {
    /// Returns the tables whose copy the statement has asked for.
    fn fill(mut self, draft: &mut Draft<'_>) -> Result<BTreeMap<GlobalId, Table>> {
        if !draft.is_automatic() {
            self.check_no_sink(&self.found.tables)?;
        }
        draft.migrate(self.obstacles, |draft, table| self.migration(draft, table))?;
        // AUTO ADD TABLES does not take a table again that was renamed.
        let current = self
            .source
            .tables
            .iter()
            .map(|(id, old)| self.copied.get(id).unwrap_or(old).oid);
        let mut followed = BTreeSet::from_iter(current);
        let names = self
            .found
            .tables
            .iter()
            .map(|table| (&*table.schema, &*table.name));
        draft.create_wanted(names, |draft, wanted| {
            let found = self
                .found
                .table(&wanted.schema, &wanted.name)
                .map_err(to_sql_error)?;
            if draft.is_automatic() && (followed.contains(&found.oid) || draft.skips(found.oid)) {
                Ok(())
            } else {
                self.create(draft, wanted, found)
            }
        })?;
        followed.extend(self.copied.values().map(|table| table.oid));
        draft.note_skipped(
            self.found
                .tables
                .iter()
                .filter(|table| !followed.contains(&table.oid)),
        );
        draft.warn_of_all(
            "columns of types that are not supported arrive as text",
            &self.as_text,
            "They compare and sort as text. EXCLUDE COLUMNS leaves columns out.",
        );
        draft.warn_of_collations(self.collations, true);
        Ok(if draft.is_automatic() {
            BTreeMap::new()
        } else {
            self.copied
        })
    }

    fn check_no_sink(&self, tables: &[FoundTable]) -> Result<()> {
        let mut sinks = sinks_into(self.outside, &self.source.upstream);
        let sink = sinks.find(|(_, written)| {
            tables
                .iter()
                .any(|of| of.schema == written.schema && of.name == written.name)
        });
        sink.map_or(Ok(()), |(sink, table)| {
            let message = format!(
                "the publication has table {}.{}, which sink \"{}\" writes",
                table.schema, table.name, sink.name
            );
            Err(
                SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_hint(
                    "Its changes could come back without end. Publish only other tables.",
                ),
            )
        })
    }

    fn create(
        &mut self,
        draft: &mut Draft<'_>,
        wanted: WantedTable,
        found: &FoundTable,
    ) -> Result<()> {
        self.check_no_sink(std::slice::from_ref(found))?;
        let [text, excluded] = draft.wishes(&wanted);
        let table = if draft.level().has(Feature::UpstreamMigrations) {
            found.track(&text, &excluded, wishes(draft))
        } else {
            found.select(&text, &excluded)
        };
        let mut table = table.map_err(to_sql_error)?;
        check_key(&table, draft)?;
        draft.check_once(&wanted, |other| {
            parts(other).is_some_and(|(other, _)| other.oid == table.oid)
        })?;
        self.find_types(draft, &mut table, None, found, wanted.into.0)?;
        let collations = self.new_collations(draft, &table, 0, found, wanted.into.0);
        let id = draft.create(NewTable {
            into: wanted.into,
            columns: copied_columns(table.columns.iter().map(|c| (&c.name, &c.ty)), &table.key),
            key: table.key.clone(),
            origin: stored(&table, draft.level()),
        })?;
        draft.set_collations(id, &collations);
        self.copied.insert(id, table);
        Ok(())
    }

    /// `None` if the table stays as it is.
    fn migration(
        &mut self,
        draft: &mut Draft<'_>,
        own: &ComparedTable<'_>,
    ) -> Result<Option<Migration>> {
        let old = self
            .source
            .tables
            .get(&own.id)
            .ok_or_else(SqlError::conflict)?;
        let found = self.source.locate(own.id, &self.found.tables).map_err(|error| {
            to_sql_error(error).with_hint("Publish a table with this name, and it is copied. Otherwise drop the table here.")
        })?;
        let (added, wishes) = (own.added_names(), wishes(draft));
        let successor = |copies| {
            old.successor(
                found,
                Wishes {
                    added: &added,
                    copies,
                    forgets_names: !draft.is_automatic() && added.is_empty()
                        || self.found.table(&old.schema, &old.name).is_ok(),
                    ..wishes
                },
            )
            .map_err(to_sql_error)
        };
        let mut next = successor(own.copies)?;
        let is_same = next.table == *old;
        if next.copy_because.is_none()
            && (if is_same {
                own.is_reported
            } else {
                own.has_failed
            })
        {
            next = successor(true)?;
        }
        let Successor {
            mut table,
            copy_because,
        } = next;
        if is_same && copy_because.is_none() {
            return Ok(None);
        }
        if !draft.level().has(Feature::UpstreamMigrations) {
            table.untrack(found);
        }
        check_key(&table, draft)?;
        self.find_types(draft, &mut table, Some(old), found, own.schema)?;
        table
            .columns
            .iter()
            .try_for_each(|column| own.check_type(&column.name, &column.ty))?;
        let migration = Migration {
            table: own.id,
            origin: stored(&table, draft.level()),
            types: table
                .columns
                .iter()
                .map(|column| column.ty.clone())
                .collect(),
            key: table.key.clone(),
            collations: self.new_collations(draft, &table, old.columns.len(), found, own.schema),
            copies: copy_because.is_some(),
        };
        self.copied.insert(own.id, table);
        Ok(Some(migration))
    }

    /// The rules for the collations of the columns from `first` on. Notes those that will sort differently.
    fn new_collations(
        &mut self,
        draft: &Draft<'_>,
        table: &Table,
        first: usize,
        found: &FoundTable,
        schema: SchemaId,
    ) -> Vec<Rule> {
        let mut rules = vec![];
        for (at, column) in table.columns.iter().enumerate().skip(first) {
            let Some(upstream) = found
                .column(&column.name)
                .filter(|of| of.own_type().is_some_and(|ty| has_collation(&ty)))
            else {
                continue;
            };
            match draft.collation_rule(schema, at, upstream.collation.as_deref()) {
                Ok(rule) => rules.extend(rule),
                Err(name) => self.collations.extend([name]),
            }
        }
        rules
    }

    /// Gives enums their types, and notes the new columns whose values mean something else here.
    fn find_types(
        &mut self,
        draft: &mut Draft<'_>,
        table: &mut Table,
        old: Option<&Table>,
        found: &FoundTable,
        schema: SchemaId,
    ) -> Result<()> {
        for (at, column) in table.columns.iter_mut().enumerate() {
            let Some(upstream) = found.column(&column.name) else {
                continue;
            };
            let before = old.and_then(|old| old.columns.get(at));
            if table
                .tracking
                .as_ref()
                .is_none_or(|of| of.columns[at].is_text)
            {
                continue;
            }
            if let Some(ty) = &upstream.enumeration {
                column.ty = upstream.with_element(draft.enum_type(
                    ty,
                    self.found,
                    schema,
                    self.obstacles,
                )?);
            } else if upstream.own_type().is_none()
                && before.is_none_or(|old| old.upstream_type != column.upstream_type)
            {
                self.as_text.push(format!(
                    "{}.{} ({})",
                    found.full_name(),
                    column.name,
                    upstream.type_name
                ));
            }
        }
        Ok(())
    }
}

fn check_key(table: &Table, draft: &Draft<'_>) -> Result<()> {
    if table.key.is_empty() && !draft.level().has(Feature::UpstreamMigrations) {
        return Err(SqlError::needs_upgrade("an upstream table without a key"));
    }
    Ok(())
}

fn wishes(draft: &Draft<'_>) -> Wishes<'static> {
    Wishes {
        adds_columns: draft.adds_columns(),
        gives_way: draft.is_automatic(),
        ..Wishes::default()
    }
}

pub(super) async fn check_sink(
    outside: UpstreamContext<'_>,
    table: &SinkTable,
    clock: &Arc<dyn Clock>,
) -> Result<()> {
    let by_address = sinks_into(outside, &table.server)
        .filter(|(sink, _)| sink_id(outside.state, sink.id) != table.sink)
        .find(|(_, other)| (&other.schema, &other.name) == (&table.schema, &table.name));
    let rival = match by_address {
        Some((sink, _)) => Some(sink),
        None => {
            let last = table.check(clock).await?.filter(|last| *last != table.sink);
            outside
                .state
                .catalog()
                .items
                .sources()
                .map(Arc::as_ref)
                .find(|sink| Some(sink_id(outside.state, sink.id)) == last)
        }
    };
    rival.map_or(Ok(()), |sink| {
        let message = format!(
            "sink {} already writes to table {}.{}",
            sink.name, table.schema, table.name
        );
        Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message)
            .with_hint("Drop that sink first, or choose another table."))
    })
}
