//! The changes of the catalog that a statement about a source makes, whatever its kind.

use catalog::rules::{Attribute, DeclaredAttribute, Rule};
use catalog::source::{KafkaSource, TableOrigin};
use catalog::topic::Start;
use catalog::{Catalog, Column, Item, ItemKind, Origin, Source};
use planner::statement::{IngestPlan, NewTable, WantedTable, WantedTables, create_sql, name_taken};
use repr::error::Result;
use repr::{GlobalId, PgTimestamp, RoleId, SqlError, SqlState, SqlType};
use state::command::CatalogOp;
use std::sync::Arc;

pub(super) struct Draft<'a> {
    pub plan: &'a IngestPlan,
    pub ops: Vec<CatalogOp>,
    /// The catalog with the changes so far.
    after: Catalog,
    owner: RoleId,
}

impl<'a> Draft<'a> {
    /// Begins with the source, if that is new.
    pub fn new(
        plan: &'a IngestPlan,
        catalog: &Catalog,
        owner: RoleId,
        now: PgTimestamp,
    ) -> Draft<'a> {
        let mut draft = Draft {
            plan,
            ops: vec![],
            after: catalog.clone(),
            owner,
        };
        if plan.is_new {
            let mut source = plan.source.clone();
            if let ItemKind::Source(Source {
                origin:
                    Origin::Kafka(KafkaSource {
                        start: Start::Timestamp(ms @ ..0),
                        ..
                    }),
                ..
            }) = &mut source.kind
            {
                *ms = (now.to_unix_micros().unwrap_or_default() / 1000)
                    .saturating_add(*ms)
                    .max(0);
                source.create_sql = create_sql(catalog, &source);
            }
            draft.add(source, 1);
        }
        draft
    }

    fn add(&mut self, item: Item, ids: u64) {
        let item = Arc::new(item);
        self.after
            .names
            .insert((item.schema, item.name.clone()), item.id);
        self.after.items.put(Arc::clone(&item));
        self.after.next_id += ids;
        self.ops.push(CatalogOp::CreateItem(item));
    }

    fn set_rules(&mut self, table: GlobalId, rules: Vec<Rule>) {
        Arc::make_mut(&mut self.after.rules).set(table, rules.clone());
        self.ops.push(CatalogOp::SetRules { table, rules });
    }

    pub fn create(&mut self, table: NewTable) -> Result<GlobalId> {
        let (schema, name) = &table.into;
        let is_key = self
            .after
            .items
            .with_key(name)
            .any(|table| table.schema == *schema);
        if is_key || self.after.item_by_name(*schema, name).is_some() {
            return Err(name_taken(name));
        }
        let id = GlobalId(self.after.next_id);
        let (item, rule) = table.item(&self.after, id, self.plan.source.id, self.owner);
        self.add(item, 2);
        self.set_rules(id, vec![rule]);
        Ok(id)
    }

    /// The tables that REFRESH names.
    pub fn refreshed(&self) -> &'a [GlobalId] {
        match &self.plan.tables {
            WantedTables::Again(ids) => ids,
            WantedTables::All(_)
            | WantedTables::Schemas(..)
            | WantedTables::Named(_)
            | WantedTables::Topic(_) => &[],
        }
    }

    /// Gives a table another copy. `origin`: what it is upstream now, if that can change.
    pub fn copy_again(&mut self, table: GlobalId, origin: Option<&TableOrigin>) {
        let mut rules = self.after.rules.of(table).to_vec();
        for rule in &mut rules {
            if let Rule::Declared(DeclaredAttribute {
                with: Attribute::Upstream(upstream),
                ..
            }) = rule
            {
                upstream.copy += 1;
                upstream.origin = origin.unwrap_or(&upstream.origin).clone();
            }
        }
        self.set_rules(table, rules);
    }

    pub fn copy_all_again(&mut self) {
        for table in self.refreshed() {
            self.copy_again(*table, None);
        }
    }

    /// The new tables that the plan means. `found`: schemas and names of those upstream.
    pub fn wanted<'f>(
        &self,
        found: impl Iterator<Item = (&'f str, &'f str)>,
    ) -> Result<Vec<WantedTable>> {
        let (schemas, into) = match &self.plan.tables {
            WantedTables::Again(_) | WantedTables::Topic(_) => return Ok(vec![]),
            WantedTables::Named(tables) => return self.with_their_columns(tables.clone()),
            WantedTables::All(into) => (&[][..], *into),
            WantedTables::Schemas(schemas, into) => (&schemas[..], *into),
        };
        let found =
            found.filter(|(schema, _)| schemas.is_empty() || schemas.iter().any(|s| s == schema));
        let table = |(schema, name): (&str, &str)| WantedTable {
            schema: schema.to_owned(),
            name: name.to_owned(),
            into: (into, name.to_owned()),
        };
        let wanted: Vec<WantedTable> = found.map(table).collect();
        match schemas
            .iter()
            .find(|schema| wanted.iter().all(|w| w.schema != **schema))
        {
            Some(empty) => Err(SqlError::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                format!("the source can have no table of schema \"{empty}\""),
            )),
            None => self.with_their_columns(wanted),
        }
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

    /// The changes of an upstream table go to one table of a source.
    pub fn check_once(
        &self,
        wanted: &WantedTable,
        is_same: impl Fn(&TableOrigin) -> bool,
    ) -> Result<()> {
        if connector_config::tables(&self.after, self.plan.source.id)
            .any(|(_, other)| is_same(&other.origin))
        {
            Err(twice(&wanted.schema, &wanted.name))
        } else {
            Ok(())
        }
    }
}

pub(super) fn twice(schema: &str, name: &str) -> SqlError {
    SqlError::new(
        SqlState::DUPLICATE_OBJECT,
        format!("the source already has a table for {schema}.{name}"),
    )
    .with_hint("Drop that table first, or make a view of it.")
}

/// REFRESH cannot keep the table.
pub(super) fn changed(schema: &str, name: &str, what: &str) -> SqlError {
    SqlError::new(
        SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
        format!("table {schema}.{name} has changed upstream: {what}"),
    )
    .with_hint("Drop the table here and create it again.")
}

/// The columns of a copy of a database's table. NOT NULL can be dropped upstream without a message.
pub(super) fn copied_columns<'c>(
    columns: impl Iterator<Item = (&'c String, &'c SqlType)>,
    key: &[usize],
) -> Vec<Column> {
    let column = |(at, (name, ty)): (usize, (&String, &SqlType))| Column {
        name: name.clone(),
        ty: ty.clone(),
        nullable: !key.contains(&at),
    };
    columns.enumerate().map(column).collect()
}
