//! The changes of the catalog that a statement about a source makes, whatever its kind.

mod collations;
mod enums;
mod wanted;

pub(super) use wanted::ComparedTable;

use super::migration::{Migration, Refusals, with_origin};
use catalog::rules::{Attribute, DeclaredAttribute, Part, Rule};
use catalog::source::tracking::SourceSettings;
use catalog::source::{KafkaSource, TableOrigin};
use catalog::topic::Start;
use catalog::types::UserType;
use catalog::{Catalog, Column, Item, ItemKind, Origin, Source};
use planner::statement::rights::Authorizer;
use planner::statement::{IngestPlan, NewTable, WantedTable, create_sql, name_taken};
use repr::error::Result;
use repr::{Feature, GlobalId, Level, Notice, SqlError, SqlState, SqlType};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use state::command::CatalogOp;
use state::progress::Progress;
use std::sync::Arc;

pub(super) struct Draft<'a> {
    pub plan: &'a IngestPlan,
    before: &'a Catalog,
    /// The catalog with the new objects so far.
    after: Catalog,
    rights: Authorizer<'a>,
    progress: Progress,
    settings: SourceSettings,
    steps: Steps,
    refusals: Refusals,
}

/// The changes of a draft, in the order in which they are made.
#[derive(Default)]
pub(super) struct Steps {
    /// Types with other names for their labels.
    pub relabeled: Vec<UserType>,
    /// Empty only if nothing changes at all.
    pub ops: Vec<CatalogOp>,
    pub migrations: Vec<Migration>,
    pub notices: Vec<Notice>,
}

impl<'a> Draft<'a> {
    /// Begins with the source, if that is new.
    pub fn new(
        attempt: &Attempt<'_>,
        plan: &'a IngestPlan,
        point: &'a ReadPoint,
    ) -> Result<Draft<'a>> {
        let (catalog, now) = (&**point.state.catalog(), attempt.adapter.now());
        let shard = plan.source.shard().ok_or_else(SqlError::conflict)?;
        let mut draft = Draft {
            plan,
            before: catalog,
            after: catalog.clone(),
            rights: Authorizer::of(catalog, attempt.context.role())?,
            progress: Progress::read(&point.state, shard),
            settings: plan.settings.clone(),
            steps: Steps::default(),
            refusals: Refusals::new(),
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
        Ok(draft)
    }

    pub fn level(&self) -> Level {
        self.before.level
    }

    pub fn warn(&mut self, message: String, hint: Option<&str>) {
        self.steps.notices.push(Notice {
            hint: hint.map(str::to_owned),
            ..Notice::warning(SqlState::WARNING, message)
        });
    }

    /// One warning for all of these names.
    pub fn warn_of_all(&mut self, problem: &str, names: &[String], hint: &str) {
        if !names.is_empty() {
            self.warn(format!("{problem}: {}", names.join(", ")), Some(hint));
        }
    }

    pub fn take_refusals(&mut self) -> Refusals {
        std::mem::take(&mut self.refusals)
    }

    pub fn finish(mut self) -> Steps {
        let (
            source,
            Steps {
                relabeled,
                ops,
                migrations,
                ..
            },
        ) = (self.plan.source.id, &self.steps);
        let is_unchanged = relabeled.is_empty()
            && ops.is_empty()
            && migrations.is_empty()
            && self.before.rules.settings_of(source) == Some(&self.settings);
        if !is_unchanged && self.level().has(Feature::UpstreamMigrations) {
            // This gives the source a new version, so a runner with the old definitions cannot commit.
            let mut rules = self.after.rules.of(source).to_vec();
            rules.retain(|rule| rule.as_source_settings().is_none());
            rules.push(Rule::Declared(DeclaredAttribute {
                part: Part::Table,
                with: Attribute::Source(Box::new(self.settings.clone())),
            }));
            self.set_rules(source, rules);
        }
        self.steps
    }

    fn add(&mut self, item: Item, ids: u64) {
        let item = Arc::new(item);
        self.after
            .names
            .insert((item.schema, item.name.clone()), item.id);
        self.after.items.put(Arc::clone(&item));
        self.after.next_id += ids;
        self.steps.ops.push(CatalogOp::CreateItem(item));
    }

    fn set_rules(&mut self, table: GlobalId, rules: Vec<Rule>) {
        Arc::make_mut(&mut self.after.rules).set(table, rules.clone());
        self.steps.ops.push(CatalogOp::SetRules { table, rules });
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
        let (item, rule) = table.item(&self.after, id, self.plan.source.id, self.rights.role_id());
        self.add(item, 2);
        self.set_rules(id, vec![rule]);
        Ok(id)
    }

    /// Gives a table another copy. `origin`: what it is upstream now, if that can change.
    pub fn copy_again(&mut self, table: GlobalId, origin: Option<&TableOrigin>) {
        self.set_rules(table, with_origin(self.after.rules.of(table), origin, true));
    }

    pub fn copy_all_again(&mut self) {
        for table in self.revisited() {
            self.copy_again(table.id, None);
        }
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

fn twice(schema: &str, name: &str) -> SqlError {
    SqlError::new(
        SqlState::DUPLICATE_OBJECT,
        format!("the source already has a table for {schema}.{name}"),
    )
    .with_hint("Drop that table first, or make a view of it.")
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
