//! The tables that a statement about a source creates or changes.

use super::Draft;
use crate::ingest::migration::{Migration, Obstacles, with_origin};
use catalog::grants::Privileges;
use catalog::{Schema, Subject};
use connect::postgres::FoundTable;
use planner::names::is_system_schema;
use planner::statement::{WantedColumn, WantedTable, WantedTables};
use repr::error::Result;
use repr::{Feature, GlobalId, SchemaId, SqlError, SqlState, SqlType};
use state::command::CatalogOp;
use std::sync::Arc;

/// A table of the source that the statement compares with its upstream table.
pub(in crate::ingest) struct ComparedTable<'a> {
    pub id: GlobalId,
    pub schema: SchemaId,
    /// Copy the table in any case.
    pub copies: bool,
    /// Copy it if its definition has changed: it has missed changes.
    pub has_failed: bool,
    /// Copy it if its definition has not changed: the stream does not fit that definition.
    pub is_reported: bool,
    pub added: &'a [WantedColumn],
}

impl ComparedTable<'_> {
    /// The names of the added columns, each with whether it is declared as text.
    pub fn added_names(&self) -> Vec<(&str, bool)> {
        Vec::from_iter(
            self.added
                .iter()
                .map(|column| (&*column.name, column.ty == Ok(SqlType::Text))),
        )
    }

    /// Checks the declared type of a column against the one that it gets.
    pub fn check_type(&self, name: &str, ty: &SqlType) -> Result<()> {
        let added = self.added.iter().find(|column| column.name == name);
        match added.map(|column| &column.ty) {
            Some(Ok(declared)) if !declared.same_base(ty) && !declared.widens_to(ty) => {
                let message = format!("column \"{name}\" has type {} here", ty.base_name());
                Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message)
                    .with_hint("Declare it with that type, or as text."))
            }
            Some(Err(error)) if ty.enums().is_empty() && *ty != SqlType::Text => Err(error.clone()),
            Some(Ok(_) | Err(_)) | None => Ok(()),
        }
    }
}

impl<'a> Draft<'a> {
    /// Whether the source follows its upstream by itself, so that no table may fail the others.
    pub fn is_automatic(&self) -> bool {
        matches!(self.plan.tables, WantedTables::Changed(_))
    }

    /// AUTO ADD COLUMNS takes only the columns that come after the option.
    pub fn adds_columns(&self) -> bool {
        let before = self.before.rules.settings_of(self.plan.source.id);
        self.settings.adds_columns && before.map_or(self.plan.is_new, |before| before.adds_columns)
    }

    pub fn revisited(&self) -> Vec<ComparedTable<'a>> {
        let tables = connector_config::tables(self.before, self.plan.source.id);
        let revisited = tables.filter_map(|(item, upstream)| {
            let progress = self
                .progress
                .tables
                .get(&item.id)
                .filter(|of| of.copy == upstream.copy);
            let mut table = ComparedTable {
                id: item.id,
                schema: item.schema,
                copies: true,
                has_failed: false,
                is_reported: false,
                added: &[],
            };
            match &self.plan.tables {
                WantedTables::Again(ids) if ids.contains(&item.id) => {}
                WantedTables::Wider(id, columns) if *id == item.id => table.added = columns,
                WantedTables::Changed(reported) => {
                    table.copies = progress.is_some_and(|of| of.is_blocked);
                    table.has_failed = progress.is_some_and(|of| of.error.is_some());
                    table.is_reported = reported.contains(&item.id);
                }
                WantedTables::Again(_)
                | WantedTables::Wider(..)
                | WantedTables::All(_)
                | WantedTables::Named(_)
                | WantedTables::Topic(_) => return None,
            }
            Some(table)
        });
        revisited.collect()
    }

    /// Adds the migrations that `successor` finds.
    pub fn migrate(
        &mut self,
        obstacles: &Obstacles,
        mut successor: impl FnMut(&mut Self, &ComparedTable<'_>) -> Result<Option<Migration>>,
    ) -> Result<()> {
        for table in self.revisited() {
            let migration = match obstacles.after(table.id, 2) {
                Some(error) => Err(error.clone()),
                None => successor(self, &table),
            };
            match migration {
                Ok(None) => {}
                Ok(Some(migration)) => self.add_migration(migration)?,
                Err(error) if self.is_automatic() => drop(self.refusals.insert(table.id, error)),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn add_migration(&mut self, migration: Migration) -> Result<()> {
        let Migration { table, origin, .. } = &migration;
        if self.level().has(Feature::UpstreamMigrations) {
            let rules = with_origin(self.after.rules.of(*table), Some(origin), false);
            Arc::make_mut(&mut self.after.rules).set(*table, rules);
            self.steps.migrations.push(migration);
        } else if self
            .before
            .item(*table)
            .is_some_and(|old| migration.keeps_columns(old))
        {
            self.copy_again(*table, Some(origin));
        } else {
            return Err(SqlError::needs_upgrade(
                "REFRESH of a table that has other columns upstream",
            ));
        }
        Ok(())
    }

    /// Calls `create` for each new table that the plan means. `found`: schemas and names of those
    /// upstream. The error names all tables that cannot be created.
    pub fn create_wanted<'f>(
        &mut self,
        found: impl Iterator<Item = (&'f str, &'f str)>,
        mut create: impl FnMut(&mut Self, WantedTable) -> Result<()>,
    ) -> Result<()> {
        let found =
            Vec::from_iter(found.map(|(schema, name)| (schema.to_owned(), name.to_owned())));
        let mut errors = vec![];
        let wanted = self.wanted(&found)?;
        if self.begins_to_add_tables() {
            self.settings.seen.extend(found);
        }
        for mut wanted in wanted {
            let name = (wanted.schema.clone(), wanted.name.clone());
            let schema = if wanted.is_named {
                Ok(wanted.into.0)
            } else {
                self.schema_for(&wanted.schema, wanted.into.0)
            };
            let created = schema.and_then(|schema| {
                self.check_creates_in(schema)?;
                wanted.into.0 = schema;
                create(self, wanted)
            });
            match created {
                Ok(()) if self.settings.adds_tables => drop(self.settings.seen.insert(name)),
                Ok(()) => {}
                Err(error) if self.is_automatic() => self.warn(
                    format!("cannot add table {}.{}: {}", name.0, name.1, error.message),
                    error.hint.as_deref(),
                ),
                Err(error) => errors.push(error),
            }
        }
        let mut errors = errors.into_iter();
        match errors.next() {
            None => Ok(()),
            Some(only) if errors.len() == 0 => Err(only),
            Some(first) => {
                let others = Vec::from_iter(errors.map(|error| error.message.clone())).join("; ");
                Err(first.with_detail(format!(
                    "Further tables are refused: {others}. EXCLUDE TABLES leaves tables out."
                )))
            }
        }
    }

    /// Whether AUTO ADD TABLES has passed over this table of PostgreSQL under another name.
    pub fn skips(&self, oid: u32) -> bool {
        self.settings.skipped.contains(&oid)
    }

    /// `others` are the published tables that the source does not follow.
    pub fn note_skipped<'f>(&mut self, others: impl Iterator<Item = &'f FoundTable>) {
        let seen = others.filter(|table| {
            let name = (table.schema.clone(), table.name.clone());
            self.skips(table.oid) || self.settings.seen.contains(&name)
        });
        self.settings.skipped = seen.map(|table| table.oid).collect();
    }

    fn begins_to_add_tables(&self) -> bool {
        let before = self.before.rules.settings_of(self.plan.source.id);
        self.settings.adds_tables && !before.is_some_and(|before| before.adds_tables)
    }

    fn wanted(&self, found: &[(String, String)]) -> Result<Vec<WantedTable>> {
        let unknown = |message| {
            Err(SqlError::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                message,
            ))
        };
        let (schemas, seen) = (&self.settings.schemas, &self.settings.seen);
        let into = match &self.plan.tables {
            WantedTables::Changed(_)
                if self.settings.adds_tables && !self.begins_to_add_tables() =>
            {
                self.plan.source.schema
            }
            WantedTables::Changed(_)
            | WantedTables::Again(_)
            | WantedTables::Wider(..)
            | WantedTables::Topic(_) => return Ok(vec![]),
            WantedTables::Named(tables) => return self.with_their_columns(tables.clone()),
            WantedTables::All(into) => {
                if let Some(empty) = schemas
                    .iter()
                    .find(|schema| found.iter().all(|of| of.0 != **schema))
                {
                    return unknown(format!(
                        "the source can have no table of schema \"{empty}\""
                    ));
                }
                // A misspelled name would let the table in.
                if let Some((schema, name)) = seen.iter().find(|table| !found.contains(table)) {
                    return unknown(format!(
                        "table {schema}.{name} of EXCLUDE TABLES is not among the upstream's tables"
                    ));
                }
                *into
            }
        };
        let found = found.iter().filter(|table| {
            (schemas.is_empty() || schemas.contains(&table.0)) && !seen.contains(*table)
        });
        let wanted = found.map(|(schema, name)| WantedTable {
            schema: schema.clone(),
            name: name.clone(),
            into: (into, name.clone()),
            is_named: false,
        });
        self.with_their_columns(wanted.collect())
    }

    /// A column of a table that is not wanted would be ignored without a word.
    fn with_their_columns(&self, wanted: Vec<WantedTable>) -> Result<Vec<WantedTable>> {
        for [schema, table, column] in self.plan.text.iter().chain(&self.plan.excluded) {
            if !wanted
                .iter()
                .any(|w| (&w.schema, &w.name) == (schema, table))
            {
                let message =
                    format!("column {schema}.{table}.{column} belongs to no table of the source");
                return Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message));
            }
        }
        Ok(wanted)
    }

    /// TEXT COLUMNS and EXCLUDE COLUMNS of a table.
    pub fn wishes(&self, wanted: &WantedTable) -> [Vec<&'a str>; 2] {
        [&self.plan.text, &self.plan.excluded].map(|list| {
            let own = list
                .iter()
                .filter(|[schema, table, _]| (schema, table) == (&wanted.schema, &wanted.name));
            own.map(|[_, _, column]| column.as_str()).collect()
        })
    }

    /// The schema here for an object of an upstream schema. KEEP SCHEMAS creates it.
    pub(super) fn schema_for(&mut self, upstream: &str, otherwise: SchemaId) -> Result<SchemaId> {
        if !self.settings.keeps_schemas {
            return Ok(otherwise);
        }
        let database = self.after.schemas[&self.plan.source.schema].database;
        if is_system_schema(upstream) || upstream.starts_with("pg_") {
            return Err(SqlError::new(
                SqlState::RESERVED_NAME,
                format!("unacceptable schema name \"{upstream}\""),
            ));
        }
        if let Some(schema) = self.after.schema_by_name(database, upstream) {
            return Ok(schema.id);
        }
        self.rights
            .check(Subject::Database(database), Privileges::CREATE)?;
        let id = SchemaId(self.after.next_id);
        let schema = Schema {
            id,
            database,
            name: upstream.to_owned(),
            owner: self.rights.role_id(),
        };
        self.after.next_id += 1;
        self.after.schemas.insert(id, Arc::new(schema.clone()));
        self.steps.ops.push(CatalogOp::CreateSchema(schema));
        Ok(id)
    }

    pub(super) fn check_creates_in(&self, schema: SchemaId) -> Result<()> {
        if self.before.schemas.contains_key(&schema) {
            self.rights.check_creates_in(schema)?;
        }
        Ok(())
    }
}
