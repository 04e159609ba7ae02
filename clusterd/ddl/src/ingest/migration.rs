//! Gives the tables of a source the definitions that they have upstream now, in one transaction.
//!
//! Each type and each table is a step that is planned like an ALTER, on the catalog that the steps
//! before have left. A step can fail because of the objects here, and that must not stop the other
//! tables. So the failure is noted as an *obstacle*, and the transaction begins again. The second try
//! for a table changes no stored type, and the third one leaves the table out.
//!
//! A key and its foreign keys change their type together, and a join fits only all of them. So a first
//! step gives all tables their new types at once. If that fails, each group of tables with common
//! readers gets such a step, so that one group does not hold up the others.

use super::draft::Draft;
use super::origin::{column_names, initial_value, move_to_end};
use crate::alter::upstream::{follow_column_name, is_wider_integer, migrate};
use crate::function::{StatementStart, keep_callers, replan_index_expressions};
use crate::replace::dependents;
use crate::types::change_type;
use catalog::item::keys_of;
use catalog::rules::{Attribute, DeclaredAttribute, Rule};
use catalog::source::TableOrigin;
use catalog::types::UserType;
use catalog::{Catalog, Column, Item};
use executor::transaction::catalog_ops::{add_ops, show_ops};
use executor::transaction::snapshot::fix_read_point;
use planner::plans::{AlterPlan, DdlPlan};
use planner::statement::ddl::alter::upstream::{
    MigratedColumn, plan_column_rename, plan_migration,
};
use planner::statement::{IngestPlan, TypePlan, TypeStep, plan_label_renames};
use repr::error::Result;
use repr::{GlobalId, SqlError, SqlState, SqlType};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use state::command::CatalogOp;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The tables that cannot follow their upstream, each with the reason.
pub type Refusals = BTreeMap<GlobalId, SqlError>;

/// The next definition of a table.
pub(super) struct Migration {
    pub table: GlobalId,
    pub origin: TableOrigin,
    /// One for each column of `origin`.
    pub types: Vec<SqlType>,
    pub key: Vec<usize>,
    /// The collations of the new columns.
    pub collations: Vec<catalog::rules::Rule>,
    pub copies: bool,
}

#[derive(Default)]
pub(super) struct Obstacles {
    /// By table or type: its first error, and the number of its failed steps.
    errors: BTreeMap<GlobalId, (SqlError, u8)>,
    /// The joint step of all tables has failed.
    needs_groups: bool,
    /// The tables of the groups whose joint step has failed.
    apart: BTreeSet<GlobalId>,
}

/// A step whose failure is an obstacle.
enum MigrationStep {
    /// The step of one table or type.
    Single(GlobalId),
    Joint(Vec<GlobalId>),
}

impl Obstacles {
    /// The error of an object that has failed so often.
    pub fn after(&self, id: GlobalId, tries: u8) -> Option<&SqlError> {
        let (error, failed) = self.errors.get(&id)?;
        (*failed >= tries).then_some(error)
    }
}

/// Adds the changes that `fill` drafts to the transaction. `fill` may be called several times.
pub(super) fn apply<T>(
    attempt: &mut Attempt<'_>,
    plan: &IngestPlan,
    point: &ReadPoint,
    fill: impl Fn(&mut Draft<'_>, &Obstacles) -> Result<T>,
) -> Result<(T, Refusals)> {
    let mut obstacles = Obstacles::default();
    let notices = attempt.messages.notice_count();
    loop {
        let mut draft = Draft::new(attempt, plan, point)?;
        let filled = fill(&mut draft, &obstacles)?;
        let refusals = draft.take_refusals();
        let mut failing = None;
        let steps = || run_steps(attempt, draft, &obstacles, point, &mut failing);
        let Err(error) = host::block_in_place(steps) else {
            return Ok((filled, refusals));
        };
        attempt.cancel.check()?;
        match failing {
            None => return Err(error),
            Some(MigrationStep::Single(id)) => {
                obstacles.errors.entry(id).or_insert((error, 0)).1 += 1;
            }
            Some(MigrationStep::Joint(_)) if !obstacles.needs_groups => {
                obstacles.needs_groups = true;
            }
            Some(MigrationStep::Joint(tables)) => obstacles.apart.extend(tables),
        }
        attempt.messages.forget_notices(notices);
        attempt.reset_transaction(attempt.txn.status().block());
        fix_read_point(attempt, point.clone());
    }
}

/// For a draft without migrations.
pub(super) fn finish(attempt: &mut Attempt<'_>, draft: Draft<'_>, point: &ReadPoint) -> Result<()> {
    run_steps(attempt, draft, &Obstacles::default(), point, &mut None)
}

/// `current` is the step that is running.
fn run_steps(
    attempt: &mut Attempt<'_>,
    draft: Draft<'_>,
    obstacles: &Obstacles,
    point: &ReadPoint,
    current: &mut Option<MigrationStep>,
) -> Result<()> {
    let plan = DdlPlan::Ingest(Box::new(draft.plan.clone()));
    let mut steps = draft.finish();
    attempt.messages.planner_notices(&steps.notices);
    if steps.ops.is_empty() {
        return Ok(());
    }
    super::begin_upstream_ops(attempt);
    for ty in steps.relabeled {
        *current = Some(MigrationStep::Single(ty.id));
        shown(attempt, point, |attempt| rename_labels(attempt, ty, point))?;
    }
    *current = None;
    let create = |attempt: &mut Attempt<'_>| {
        let start = StatementStart::of(attempt, point);
        add_ops(attempt, steps.ops, point, |_| false)?;
        keep_callers(attempt, &plan, &start, point)
    };
    if steps.migrations.is_empty() {
        return create(attempt);
    }
    shown(attempt, point, create)?;
    let mut retyped = vec![];
    for migration in &mut steps.migrations {
        let table = migration.table;
        if obstacles.after(table, 1).is_none() && !obstacles.apart.contains(&table) {
            *current = Some(MigrationStep::Joint(vec![table]));
            if !migration.plan_types(attempt, point)?.retyped.is_empty() {
                retyped.push(migration);
            }
        }
    }
    let groups = match obstacles.needs_groups {
        true => with_common_readers(&catalog_of(attempt, point), retyped),
        false => vec![retyped],
    };
    for group in groups.into_iter().filter(|group| group.len() > 1) {
        let tables = group.iter().map(|migration| migration.table);
        *current = Some(MigrationStep::Joint(tables.collect()));
        let plans = group.into_iter().map(|migration| {
            migration.copies = true;
            migration.plan_types(attempt, point)
        });
        let plans = plans.collect::<Result<_>>()?;
        alter(attempt, plans, point)?;
    }
    for mut migration in steps.migrations {
        *current = Some(MigrationStep::Single(migration.table));
        if obstacles.after(migration.table, 1).is_some() {
            let table = point.state.catalog().item(migration.table);
            migration.keep_stored_types(
                table.and_then(|of| of.columns()).unwrap_or_default(),
                point
                    .state
                    .catalog()
                    .properties
                    .of(migration.table)
                    .retention
                    .is_none(),
            );
        }
        migration.run(attempt, point)?;
    }
    Ok(())
}

/// Lets the next steps see the operations that this one adds.
fn shown(
    attempt: &mut Attempt<'_>,
    point: &ReadPoint,
    step: impl FnOnce(&mut Attempt<'_>) -> Result<()>,
) -> Result<()> {
    let first = attempt.txn.catalog_changes().ops().len();
    step(attempt)?;
    let ops = attempt.txn.catalog_changes().ops()[first..].to_vec();
    if attempt.txn.status().is_block() || ops.is_empty() {
        return Ok(());
    }
    show_ops(attempt.context, attempt.txn, &ops, point)
}

fn catalog_of(attempt: &Attempt<'_>, point: &ReadPoint) -> Arc<Catalog> {
    Arc::clone(attempt.txn.snapshot().view(point).0.catalog())
}

fn rename_labels(attempt: &mut Attempt<'_>, ty: UserType, point: &ReadPoint) -> Result<()> {
    let (catalog, start) = (
        catalog_of(attempt, point),
        StatementStart::of(attempt, point),
    );
    let alter = attempt
        .context
        .with_view(&catalog, |view| plan_label_renames(view, ty))?;
    let plan = TypePlan {
        tag: "ALTER TYPE",
        notices: vec![],
        step: TypeStep::Alter(Box::new(alter)),
    };
    change_type(attempt, &plan, point, &catalog)?;
    keep_callers(attempt, &DdlPlan::Type(Box::new(plan)), &start, point)?;
    replan_index_expressions(attempt, &start, point)
}

/// The groups of tables that views connect, directly or through other tables.
fn with_common_readers<'m>(
    catalog: &Catalog,
    migrations: Vec<&'m mut Migration>,
) -> Vec<Vec<&'m mut Migration>> {
    let mut groups: Vec<(BTreeSet<GlobalId>, Vec<&mut Migration>)> = vec![];
    for migration in migrations {
        let mut readers = dependents(catalog, migration.table);
        readers.insert(migration.table);
        let is_connected = |(others, _): &mut (BTreeSet<_>, _)| !others.is_disjoint(&readers);
        let connected: Vec<_> = groups.extract_if(.., is_connected).collect();
        let mut members = vec![];
        for (others, more) in connected {
            readers.extend(others);
            members.extend(more);
        }
        members.push(migration);
        groups.push((readers, members));
    }
    groups.into_iter().map(|(_, members)| members).collect()
}

/// There is one plan at least.
fn alter(attempt: &mut Attempt<'_>, mut plans: Vec<AlterPlan>, point: &ReadPoint) -> Result<()> {
    let start = StatementStart::of(attempt, point);
    migrate(attempt, &plans, point)?;
    shown(attempt, point, |attempt| {
        keep_callers(
            attempt,
            &DdlPlan::Alter(plans.swap_remove(0)),
            &start,
            point,
        )
    })
}

impl Migration {
    /// Whether only the origin of the table changes.
    pub fn keeps_columns(&self, old: &Item) -> bool {
        let types = old
            .columns()
            .unwrap_or_default()
            .iter()
            .map(|column| &column.ty);
        types.eq(&self.types)
            && !column_names(&self.origin).contains(&"")
            && keys_of(old)
                .first()
                .is_some_and(|key| key.columns == self.key)
    }

    /// Avoids a rewrite, which would end the history that sinks and RETAIN HISTORY need. An integer
    /// keeps its type for as long as the values fit. Another column is dropped and added again,
    /// which works if nothing reads it, not even AS OF.
    fn keep_stored_types(&mut self, old: &[Column], may_drop: bool) {
        let live = Vec::from_iter(
            column_names(&self.origin)
                .iter()
                .map(|name| !name.is_empty()),
        );
        for (at, old) in old.iter().enumerate().filter(|(at, _)| live[*at]) {
            let new = self.types[at].clone();
            if is_wider_integer(&old.ty, &new) {
                self.types[at] = old.ty.clone();
            } else if matches!((&old.ty, &new), (SqlType::Varchar(_), SqlType::Text)) {
                self.types[at] = SqlType::Varchar(None);
            } else if may_drop && !old.ty.widens_to(&new) && !self.key.contains(&at) {
                move_to_end(&mut self.origin, at);
                self.types.push(new);
            }
        }
    }

    /// The plan that changes only the types of the columns that stay.
    fn plan_types(&self, attempt: &Attempt<'_>, point: &ReadPoint) -> Result<AlterPlan> {
        let catalog = catalog_of(attempt, point);
        let table = catalog.item(self.table).ok_or_else(SqlError::conflict)?;
        let old = table.columns().unwrap_or_default().iter();
        let columns = Vec::from_iter(old.zip(self.columns()).map(|(old, new)| {
            new.or_else(|| {
                Some(MigratedColumn {
                    name: old.name.clone(),
                    ty: old.ty.clone(),
                    initial: None,
                })
            })
        }));
        let key = keys_of(table).first().map_or(&[][..], |key| &key.columns);
        attempt
            .context
            .with_view(&catalog, |view| plan_migration(view, table, &columns, key))
    }

    fn columns(&self) -> Vec<Option<MigratedColumn>> {
        let names = column_names(&self.origin);
        let columns = names
            .iter()
            .zip(&self.types)
            .enumerate()
            .map(|(at, (name, ty))| {
                (!name.is_empty()).then(|| MigratedColumn {
                    name: (*name).to_owned(),
                    ty: ty.clone(),
                    initial: initial_value(&self.origin, at),
                })
            });
        columns.collect()
    }

    fn run(self, attempt: &mut Attempt<'_>, point: &ReadPoint) -> Result<()> {
        let catalog = catalog_of(attempt, point);
        let table = catalog.item(self.table).ok_or_else(SqlError::conflict)?;
        let names = column_names(&self.origin);
        let columns = self.columns();
        let plan = attempt.context.with_view(&catalog, |view| {
            plan_migration(view, table, &columns, &self.key)
        })?;
        let copies = self.copies || !plan.retyped.is_empty();
        alter(attempt, vec![plan], point)?;

        let before = catalog
            .rules
            .upstream_of(self.table)
            .ok_or_else(SqlError::conflict)?;
        let own = table.columns().unwrap_or_default().iter();
        for (own, (from, to)) in own.zip(column_names(&before.origin).into_iter().zip(names)) {
            // A column that was renamed here keeps that name.
            if own.name == from && from != to && !to.is_empty() {
                self.rename(attempt, from, to, point)?;
            }
        }
        let mut rules = with_origin(
            catalog_of(attempt, point).rules.of(self.table),
            Some(&self.origin),
            copies,
        );
        rules.extend(self.collations);
        let op = CatalogOp::SetRules {
            table: self.table,
            rules,
        };
        shown(attempt, point, |attempt| {
            add_ops(attempt, vec![op], point, |_| false)
        })
    }

    fn rename(
        &self,
        attempt: &mut Attempt<'_>,
        from: &str,
        to: &str,
        point: &ReadPoint,
    ) -> Result<()> {
        let catalog = catalog_of(attempt, point);
        let table = catalog.item(self.table).ok_or_else(SqlError::conflict)?;
        match attempt
            .context
            .with_view(&catalog, |view| plan_column_rename(view, table, from, to))
        {
            Err(error) if error.sqlstate == SqlState::DUPLICATE_COLUMN => {
                Err(error.with_hint(format!(
                    "Column \"{from}\" has that name upstream now. Rename one of the two here."
                )))
            }
            plan => {
                alter(attempt, vec![plan?], point)?;
                follow_column_name(attempt, self.table, &catalog, point)
            }
        }
    }
}

/// The rules of a table with another origin, or another copy.
pub(super) fn with_origin(rules: &[Rule], origin: Option<&TableOrigin>, copies: bool) -> Vec<Rule> {
    let mut rules = rules.to_vec();
    for rule in &mut rules {
        if let Rule::Declared(DeclaredAttribute {
            with: Attribute::Upstream(upstream),
            ..
        }) = rule
        {
            upstream.copy += u64::from(copies);
            upstream.origin = origin.unwrap_or(&upstream.origin).clone();
        }
    }
    rules
}
