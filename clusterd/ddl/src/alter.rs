//! ALTER of relations: the operations on the catalog, and what they mean for the rows of a table.
//!
//! Existing rows are checked if the table gets a constraint (`checks`), and written anew if columns
//! get other values (`rewrite`). Whatever relies on what a table no longer guarantees is updated.

mod checks;
mod concurrent;
mod references;
mod rewrite;
pub(crate) mod upstream;

use super::computed_index::planned_rules;
use super::readers::{importing, is_planned_otherwise, update_ops, with_old_dataflow};
use super::replace::{retyped_item, update_with_dependents, updated_item};
use super::{PlanOptions, alter_sequence_ops, check_level, drop_ops};
use crate::alter_sequence;
use catalog::item::keys_of;
use catalog::replan::{BY_STATEMENT, Replans};
use catalog::rules::Rule;
use catalog::{Catalog, Item, ItemKind, SequencePosition, Table};
use checks::RowChecks;
use executor::query::value_of_part;
use executor::sequence::written_numbers;
use executor::transaction::catalog_ops::{
    add_ops, check_keeps_history, has_other_dataflow, show_ops, show_own_ops,
};
use executor::transaction::claims::WriteKind;
use executor::transaction::exclusion::check_new_constraint;
use executor::transaction::locks::has_table_locks;
use executor::transaction::scratch::write_unlinked;
use fault_injection::Bug;
use host::block_in_place;
use node::env::new_keys::index_everywhere;
use planner::plans::{AlterLocking, AlterPlan, SequenceChanges};
use references::ChangedReferences;
use repr::error::Result;
use repr::{Datum, Diff, Feature, GlobalId, Level, Row, RowArena, SqlError};
use rewrite::Rewrite;
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::context::Context;
use session::statement::params::Params;
use session::statement::subscription::dependencies::guarantees_less;
use session::statement::values::with_values;
use session::transaction::Transaction;
use session::transaction::failure::Failure;
use session::transaction::reads::Read;
use session::transaction::reads::UncheckedRead;
use state::NewKeys;
use state::command::CatalogOp;
use state::lock::LockMode;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// How a table changes beside its definition.
struct Columns {
    /// The values of new columns in existing rows. NULL if each row gets its own.
    added: Row,
    /// All rows are written anew.
    fills: bool,
}

pub(super) async fn alter(
    attempt: &mut Attempt<'_>,
    plan: &AlterPlan,
    point: &ReadPoint,
    catalog: &Arc<Catalog>,
) -> Result<(), Failure> {
    // A rewrite may give other values to the keys of the old constraints, too.
    let old = catalog.exclusions_on(plan.id).filter(|_| rewrites(plan));
    let exclusions = Vec::from_iter(
        old.map(|(index, _)| index.id)
            .chain(plan.indexes.iter().map(|of| of.item.id)),
    );
    alter_definition(attempt, plan, point, catalog).await?;
    if exclusions.is_empty() || attempt.txn.catalog_changes().replaying().is_some() {
        return Ok(());
    }
    show_own_ops(attempt.context, attempt.txn, point)?;
    build_trees(attempt, plan.id, point).await?;
    let mut names = exclusions.into_iter().map(|index| (plan.id, index));
    Ok(block_in_place(|| {
        names.try_for_each(|name| check_new_constraint(attempt, name, point))
    })?)
}

async fn alter_definition(
    attempt: &mut Attempt<'_>,
    plan: &AlterPlan,
    point: &ReadPoint,
    catalog: &Arc<Catalog>,
) -> Result<(), Failure> {
    attempt.messages.planner_notices(&plan.notices);
    for sequence in &plan.sequences.changed {
        alter_sequence(attempt.adapter, attempt.txn, sequence).await?;
    }
    let (mut plan, looked_up) = with_statement_values(attempt, plan, point, catalog);
    for column in &mut plan.added {
        if let Some(query) = column
            .query
            .as_ref()
            .filter(|_| attempt.txn.catalog_changes().replaying().is_none())
        {
            column.value = value_of_part(attempt, query, point).await?;
        }
    }
    attempt.txn.read_catalog_if(looked_up);
    let columns = Columns {
        added: added_values(attempt.context, attempt.txn, &plan, catalog)?,
        fills: rewrites(&plan),
    };
    let references = columns.fills.then(|| ChangedReferences::of(&plan, catalog));
    let mut ops = block_in_place(|| alter_ops(attempt, &plan, &columns, catalog))?;
    ops.extend(references.iter().flat_map(ChangedReferences::version_ops));
    if !columns.fills {
        let change = |name: &str| format!("drop what the plan of \"{name}\" relies on");
        check_keeps_history(attempt.txn, &ops, point, change)?;
    }
    let has_new_dataflow = |item: &Item| has_other_dataflow(catalog, item);
    if attempt.txn.catalog_changes().replaying().is_some() {
        // The rows were checked or written before, and S compares the table.
        return Ok(add_ops(attempt, ops, point, has_new_dataflow)?);
    }
    let checks = RowChecks::of(&plan, &columns.added, catalog);
    let numbered = numbers_used(attempt.txn, &plan, point, catalog);
    if let Some(references) = references {
        references.add_to(attempt.txn)?;
        // Before the first row is looked at, because an error tells the client about the rows, too.
        if !Bug::FailedReadsUnchecked.is_active() {
            attempt
                .txn
                .read_tables(catalog.item(plan.id).and_then(|table| table.shard()));
        }
        let mut rewrite = Rewrite::new(
            attempt,
            &plan,
            &columns.added,
            checks,
            references,
            point,
            catalog,
        )?;
        if let Some(calls) = &plan.called {
            let nulls = Row::pack_slice(&vec![Datum::Null; calls.arity]);
            let (rows, params) = (
                vec![(nulls, rewrite.row_count() as Diff)],
                Params::default(),
            );
            rewrite.called = written_numbers(attempt, calls, rows, plan.id, &params, point).await?;
        }
        if rewrite.is_load(attempt) {
            add_ops(attempt, ops, point, has_new_dataflow)?;
            attempt.txn.sequences_mut().start_all(numbered);
            return Ok(block_in_place(|| rewrite.load(attempt))?);
        }
        let rows = block_in_place(|| rewrite.rows(attempt))?;
        add_ops(attempt, ops, point, has_new_dataflow)?;
        attempt.txn.sequences_mut().start_all(numbered);

        let (item, shard) = (rewrite.item(), rewrite.shard());
        if catalog.exclusions_on(plan.id).next().is_some() || !plan.indexes.is_empty() {
            // The new rows are checked in the transaction's own state.
            show_own_ops(attempt.context, attempt.txn, point)?;
            attempt.txn.references_mut().find_own_rows();
        }
        write_unlinked(attempt, point, item, shard, rows, WriteKind::Replace)?;
        return Ok(show_own_ops(attempt.context, attempt.txn, point)?);
    }
    let Some(checks) = checks else {
        return Ok(add_ops(attempt, ops, point, has_new_dataflow)?);
    };
    let locking = locking(attempt, &plan, point);
    if locking == AlterLocking::ForLastPass {
        let point = concurrent::check_in_passes(attempt, &ops, &checks, point).await?;
        add_ops(attempt, ops, &point, has_new_dataflow)?;
    } else {
        if attempt.txn.status().is_single() {
            show_ops(attempt.context, attempt.txn, &ops, point)?;
        }
        add_ops(attempt, ops, point, has_new_dataflow)?;
        if locking == AlterLocking::BesideWriters {
            validate(attempt, &checks, point).await?;
        } else {
            check_rows(attempt, &checks, point).await?;
        }
    }
    Ok(())
}

/// Whether all rows are written anew.
fn rewrites(plan: &AlterPlan) -> bool {
    !plan.retyped.is_empty()
        || !plan.passes.changes_nothing()
        || plan.added.iter().any(|column| column.differs)
}

/// The tables at the other end of the foreign keys that a rewrite checks.
pub(super) fn linked_tables(plan: &AlterPlan, catalog: &Catalog) -> BTreeSet<GlobalId> {
    if rewrites(plan) {
        ChangedReferences::of(plan, catalog).other_tables()
    } else {
        BTreeSet::new()
    }
}

/// How the statement locks its table in this transaction.
pub(super) fn locking(attempt: &Attempt<'_>, plan: &AlterPlan, point: &ReadPoint) -> AlterLocking {
    // Other writers keep only the constraints that are committed.
    let are_enforced = || {
        let (committed, table) = (
            point.state.catalog().rules.of(plan.id),
            point.state.catalog().item(plan.id),
        );
        let is_committed = |id| {
            committed
                .iter()
                .any(|rule| rule.constraint().is_some_and(|(known, _)| known == id))
        };
        table
            .and_then(|table| attempt.txn.committed_shard(point, table.shard()?))
            .is_some()
            && plan
                .rules
                .iter()
                .flatten()
                .filter_map(|rule| rule.constraint())
                .all(|(id, _)| is_committed(id))
    };
    let is_possible = match plan.locking {
        AlterLocking::First(_) => return plan.locking,
        AlterLocking::ForLastPass => attempt.txn.status().is_single(),
        AlterLocking::BesideWriters => are_enforced(),
    };
    if is_possible && has_table_locks(attempt.adapter) {
        plan.locking
    } else {
        AlterLocking::First(LockMode::Exclusive)
    }
}

/// Checks the rows for the constraints that the transaction's own state has, and builds the indexes
/// of new keys.
async fn check_rows(
    attempt: &mut Attempt<'_>,
    checks: &RowChecks,
    point: &ReadPoint,
) -> Result<()> {
    block_in_place(|| checks::check_rows(attempt, checks, point))?;
    let own = attempt.txn.snapshot().view(point).0;
    let table = own
        .catalog()
        .item(checks.table)
        .ok_or_else(SqlError::conflict)?;
    let new_keys = NewKeys {
        table: table.id,
        keys: checks
            .keys
            .iter()
            .map(|key| keys_of(table)[*key].clone())
            .collect(),
    };
    index_everywhere(attempt.adapter.env(), &new_keys).await;
    build_trees(attempt, checks.table, point).await
}

/// Builds the trees that a table on disk needs in the transaction's own state.
async fn build_trees(
    attempt: &mut Attempt<'_>,
    table: repr::GlobalId,
    point: &ReadPoint,
) -> Result<()> {
    let own = attempt.txn.snapshot().view(point).0;
    let shard = own
        .catalog()
        .item(table)
        .and_then(|table| own.shard(table.shard()?));
    if let Some(shard) = shard.filter(|shard| shard.has_parts()) {
        node::maintenance::add_trees(attempt.adapter.env(), shard.id, &own.wanted_trees(shard))
            .await?;
    }
    Ok(())
}

/// VALIDATE CONSTRAINT. If the rows of the snapshot are valid, so are all later ones.
async fn validate(attempt: &mut Attempt<'_>, checks: &RowChecks, point: &ReadPoint) -> Result<()> {
    let scope = attempt.txn.reads_mut().open_scope();
    check_rows(attempt, checks, point).await?;
    attempt
        .txn
        .reads_mut()
        .close_without_rows(scope, UncheckedRead::EnforcedConstraint);
    Ok(())
}

/// The plan with the values that its expressions have in this statement, such as the time.
fn with_statement_values(
    attempt: &Attempt<'_>,
    plan: &AlterPlan,
    point: &ReadPoint,
    catalog: &Arc<Catalog>,
) -> (AlterPlan, bool) {
    let mut plan = plan.clone();
    if plan.added.is_empty() && plan.retyped.is_empty() {
        return (plan, false);
    }
    let (_, looked_up) = with_values(attempt, catalog, |values| {
        let added = plan.added.iter_mut().map(|column| &mut column.value);
        let called = plan.called.iter_mut().flat_map(|calls| calls.exprs_mut());
        let added = added.chain(called);
        for value in added.chain(plan.retyped.iter_mut().map(|(_, value)| value)) {
            values.put_into_scalar(value);
            value.fix_time(point.ts);
        }
    });
    (plan, looked_up)
}

/// How far new sequences are when existing rows have their first numbers.
fn numbers_used(
    txn: &Transaction,
    plan: &AlterPlan,
    point: &ReadPoint,
    catalog: &Catalog,
) -> Vec<(GlobalId, SequencePosition)> {
    let SequenceChanges { created, used, .. } = &plan.sequences;
    if used.is_empty() {
        return vec![];
    }
    let (state, _) = txn.snapshot().view(point);
    let shard = catalog.item(plan.id).and_then(|item| item.shard());
    let rows = shard
        .and_then(|shard| state.shard(shard))
        .map_or(0, |shard| shard.rows() as Diff);
    let used = created.iter().filter(|item| used.contains(&item.id));
    let positions = used.filter_map(|item| {
        let sequence = item.sequence()?;
        let last_value = sequence.start + (rows - 1) * sequence.increment;
        (rows > 0).then_some((
            item.id,
            SequencePosition {
                last_value,
                is_called: true,
            },
        ))
    });
    positions.collect()
}

fn added_values(
    context: &Context,
    txn: &Transaction,
    plan: &AlterPlan,
    catalog: &Arc<Catalog>,
) -> Result<Row> {
    if let Some(before) = txn.catalog_changes().replaying() {
        // The transaction may have changed rows with these values.
        let added = |op: &CatalogOp| match op {
            CatalogOp::ChangeTable { added, .. } => Some(added.clone()),
            _ => None,
        };
        return Ok(before.iter().find_map(added).unwrap_or_default());
    }
    let (ctx, arena) = (context.eval_context(catalog), RowArena::new());
    let evaluate = || {
        let mut values = Vec::with_capacity(plan.added.len());
        for column in &plan.added {
            values.push(if column.differs {
                Datum::Null
            } else {
                column.value.eval(&ctx, &[Datum::Int64(0)], &arena)?
            });
        }
        Ok(values)
    };
    Ok(Row::pack_slice(&plan::guarded(evaluate)?))
}

fn alter_ops(
    attempt: &mut Attempt<'_>,
    plan: &AlterPlan,
    columns: &Columns,
    catalog: &Catalog,
) -> Result<Vec<CatalogOp>> {
    let mut ops = match &plan.drop {
        Some(drop) => drop_ops(catalog, drop, attempt)?,
        None => vec![],
    };
    let dropped = plan.drop.iter().flat_map(|drop| drop.ids.iter().copied());
    let maker = PlanOptions {
        hidden: dropped.collect(),
        again: true,
        ..PlanOptions::new(attempt)
    };
    let table_of = |item: &Item| match catalog.item(item.id).map(|old| &old.kind) {
        Some(ItemKind::Table(old)) => Some(old.clone()),
        Some(_) | None => None,
    };
    let mut before = catalog.clone();
    for id in &maker.hidden {
        before.items.remove(id);
    }
    let mut updates = BTreeMap::new();
    for item in plan.updates.iter().filter(|item| table_of(item).is_none()) {
        let item = Arc::new(item.clone());
        before.items.put(Arc::clone(&item));
        updates.insert(item.id, item);
    }
    for item in &plan.updates {
        let (ItemKind::Table(new), Some(old)) = (&item.kind, table_of(item)) else {
            continue;
        };
        // The table's keys have changed, so earlier reads by key count as a read of the whole
        // table.
        if old.keys != new.keys && attempt.txn.status().is_block() {
            attempt.txn.read(Read::Table(new.shard));
        }
        let item = Arc::new(item.clone());
        ops.push(table_op(catalog, &item, (&old, new), columns)?);
        // Only a migration changes the types of columns that views read.
        let retypes_readers = catalog.rules.upstream_of(item.id).is_some()
            && old
                .columns
                .iter()
                .zip(&new.columns)
                .any(|(old, new)| old.ty != new.ty);
        if guarantees_less(&old, new) || !plan.retyped.is_empty() || retypes_readers {
            let readers = update_with_dependents(&before, item, |after, reader| {
                if retypes_readers {
                    return retyped_item(&before, after, reader, &maker);
                }
                let followed = updated_item(&before, after, reader, &maker)?;
                with_old_dataflow(&before, reader, followed, &maker)
            })?;
            ops.extend(restart_replans(&before, &readers));
            let readers = readers.into_iter().skip(1);
            updates.extend(readers.map(|reader| (reader.id, reader)));
        } else if !plan.added.is_empty() {
            let readers = crate::function::with_wider_rows(&before, item, &maker)?;
            ops.extend(restart_replans(&before, &readers));
            updates.extend(readers.into_iter().map(|reader| (reader.id, reader)));
        }
    }
    updates.retain(|id, item| catalog.item(*id) != Some(item));
    let updated = updates.values().cloned().collect();
    ops.extend(update_ops(&before, updated, &BTreeSet::new(), &maker)?);
    if !columns.added.is_empty() {
        ops.extend(widen_indexes(&before, plan.id, &updates)?);
    }
    ops.extend(
        plan.security
            .iter()
            .map(|security| crate::set_security(plan.id, security)),
    );
    ops.extend(
        plan.triggers
            .iter()
            .map(|triggers| crate::set_triggers(plan.id, triggers)),
    );
    let (mut rules, mut of_indexes) = (new_rules(&before, plan), vec![]);
    if !plan.indexes.is_empty() {
        let mut after = before.clone();
        after
            .items
            .extend(plan.updates.iter().cloned().map(Arc::new));
        Arc::make_mut(&mut after.rules).set(plan.id, rules.unwrap_or_default());
        for create in &plan.indexes {
            of_indexes.extend(crate::maintained::add_index(attempt, create, &mut after)?);
        }
        rules = Some(after.rules.of(plan.id).to_vec());
    }
    ops.extend(rules.map(|rules| CatalogOp::SetRules {
        table: plan.id,
        rules,
    }));
    ops.extend(of_indexes);
    let SequenceChanges {
        created,
        used: _,
        changed,
        dropped,
    } = &plan.sequences;
    let shared = |item: &Item| Arc::new(item.clone());
    ops.extend(created.iter().map(shared).map(CatalogOp::CreateItem));
    ops.extend(changed.iter().flat_map(alter_sequence_ops));
    if !dropped.is_empty() {
        ops.push(CatalogOp::DropItems(dropped.clone()));
    }
    Ok(ops)
}

/// The rules of the relation if they change. An expression has another meaning over columns of other
/// types, so those of indexes are planned again.
fn new_rules(catalog: &Catalog, plan: &AlterPlan) -> Option<Vec<Rule>> {
    let table = plan.updates.iter().find(|item| item.id == plan.id);
    let old_columns = catalog.item(plan.id).and_then(|item| item.columns());
    let has_other_types = |table: &&Item| {
        let new_columns = table.columns().unwrap_or_default();
        let mut columns = old_columns.unwrap_or_default().iter().zip(new_columns);
        columns.any(|(old, new)| old.ty != new.ty)
    };
    // A new collation is among the reasons for a rewrite.
    let Some(table) = table.filter(|table| has_other_types(table) || !plan.retyped.is_empty())
    else {
        return plan.rules.clone();
    };
    let mut after = catalog.clone();
    after.items.put(Arc::new(table.clone()));
    let old = catalog.rules.of(plan.id);
    if let Some(rules) = &plan.rules {
        Arc::make_mut(&mut after.rules).set(plan.id, rules.clone());
    }
    let mut rules = planned_rules(&after, plan.id);
    let is_dropped = |index| plan.drop.iter().any(|drop| drop.ids.contains(&index));
    rules.retain(|rule| !rule.index().is_some_and(is_dropped));
    (rules != old).then_some(rules)
}

/// The operation that changes a table.
fn table_op(
    catalog: &Catalog,
    item: &Arc<Item>,
    (old, new): (&Table, &Table),
    columns: &Columns,
) -> Result<CatalogOp> {
    let types = |table: &Table| {
        table
            .columns
            .iter()
            .map(|c| c.ty.clone())
            .collect::<Vec<_>>()
    };
    let keys = |table: &Table| {
        let keys = table.keys.iter();
        keys.map(|key| (key.id, key.columns.clone()))
            .collect::<Vec<_>>()
    };
    let stays = types(old) == types(new) && keys(old) == keys(new) && !columns.fills;
    if stays && (old == new || new.columns.iter().all(|column| !column.is_dropped())) {
        return Ok(CatalogOp::UpdateItem(Arc::clone(item)));
    }
    check_level(
        catalog,
        Feature::AlterStatements,
        "ALTER TABLE of this form",
    )?;
    Ok(CatalogOp::ChangeTable {
        item: Arc::clone(item),
        added: columns.added.clone(),
        fills: columns.fills,
    })
}

/// Has those of these items planned again for which a new dataflow is being built: that plan may
/// rely on what no longer holds, even if the one that serves does not.
pub(super) fn restart_replans(catalog: &Catalog, items: &[Arc<Item>]) -> Option<CatalogOp> {
    let Replans { wanted, next, .. } = &*catalog.replans;
    let begun = items.iter().filter(|item| next.contains_key(&item.id));
    let items = begun.filter_map(|item| Some((item.id, wanted.get(&item.id)?.clone())));
    let items: BTreeMap<GlobalId, String> = items.collect();
    (!items.is_empty()).then_some(CatalogOp::WantReplans {
        items,
        examined: Level::default(),
    })
}

/// Has the indexes on a table with new columns built anew in the background. Indexes that
/// maintained views read stay: replacing one would replace the views' dataflows, too.
fn widen_indexes(
    catalog: &Catalog,
    table: GlobalId,
    updates: &BTreeMap<GlobalId, Arc<Item>>,
) -> Result<Option<CatalogOp>> {
    let mut items = BTreeMap::new();
    for (index, _) in catalog.indexes_on(table) {
        let is_new = updates
            .get(&index.id)
            .is_some_and(|new| is_planned_otherwise(catalog, new));
        let is_copy = !optimizer::access::catalog::is_unarranged(catalog, index);
        if is_copy && !is_new && importing(catalog, &BTreeSet::from([index.id]))?.is_empty() {
            let why = format!("ALTER TABLE ... ADD COLUMN{BY_STATEMENT}");
            items.insert(index.id, catalog.replans.reason_to_record(index.id, &why));
        }
    }
    Ok((!items.is_empty()).then_some(CatalogOp::WantReplans {
        items,
        examined: Level::default(),
    }))
}
