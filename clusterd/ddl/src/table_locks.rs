//! The table locks of DDL.
//!
//! A transaction that has written to a table fails if the table gets a new version before it
//! commits. So DDL waits for a table's writers, and new writers wait for the DDL. Readers never
//! wait: they have their snapshots.
//!
//! A statement that reads or replaces rows takes its locks [first](lock_before), and then reads at
//! a point after the last writer. Any other statement runs first, and then [locks](lock_changed)
//! the tables that it has changed.

use crate::alter;
use catalog::Catalog;
use catalog_ops::rules::changed_by_rules;
use executor::transaction::claims::relation_lock;
use executor::transaction::locks::{has_table_locks, lock_and_wait, lock_relations};
use planner::plans::{AlterLocking, AlterPlan, DdlPlan};
use planner::statement::TypeStep;
use repr::error::Result;
use repr::{GlobalId, SqlError, SqlState};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::statement::output::Output;
use session::transaction::failure::{Failure, LockRetry};
use state::State;
use state::command::CatalogOp;
use state::lock::{Lock, LockMode};
use std::sync::Arc;

/// Takes the locks that a statement needs before it reads, replaces or drops rows, or restarts
/// sequences.
pub(super) async fn lock_before(
    attempt: &mut Attempt<'_>,
    plan: &DdlPlan,
    point: &ReadPoint,
) -> Result<(), Failure> {
    let state = Arc::clone(attempt.txn.snapshot().view(point).0);
    let restarts = |sequence: GlobalId| (sequence, LockMode::ShareRowExclusive);
    let of_alter = |plan: &AlterPlan| match alter::locking(attempt, plan, point) {
        AlterLocking::First(mode) => altered_relations(&state, plan, mode),
        AlterLocking::ForLastPass | AlterLocking::BesideWriters => {
            let parents = plan
                .references
                .iter()
                .map(|key| (key.references, LockMode::RowShare));
            parents
                .chain([(plan.id, LockMode::ShareUpdateExclusive)])
                .collect()
        }
    };
    let wanted: Vec<(GlobalId, LockMode)> = match plan {
        DdlPlan::Truncate {
            tables, restart, ..
        } => {
            let tables = tables
                .iter()
                .map(|table| (*table, LockMode::AccessExclusive));
            tables
                .chain(restart.iter().copied().map(restarts))
                .collect()
        }
        _ if !has_table_locks(attempt.adapter) => vec![],
        DdlPlan::Alter(plan) => of_alter(plan),
        // DROP DATABASE refuses or ends the sessions that use the tables.
        DdlPlan::Drop(plan) if plan.databases.is_empty() => plan
            .ids
            .iter()
            .map(|id| (*id, LockMode::AccessExclusive))
            .collect(),
        DdlPlan::AlterSequence(plan) => vec![restarts(plan.item.id)],
        DdlPlan::Type(plan) => match &plan.step {
            TypeStep::Alter(alter) => alter
                .tables_read(state.catalog())
                .into_iter()
                .map(|id| (id, LockMode::Exclusive))
                .collect(),
            TypeStep::Drop { tables, .. } => tables.iter().flat_map(of_alter).collect(),
            TypeStep::Create(_) => vec![],
        },
        _ => vec![],
    };
    drop(state);
    lock_and_advance(attempt, locks_of(point, wanted), point).await
}

/// The relations that an ALTER changes or reads.
fn altered_relations(state: &State, plan: &AlterPlan, mode: LockMode) -> Vec<(GlobalId, LockMode)> {
    let rules = plan
        .rules
        .iter()
        .flat_map(|rules| changed_by_rules(state.catalog(), plan.id, rules));
    let losses = plan
        .drop
        .iter()
        .flat_map(|drop| &drop.losses)
        .map(|loss| loss.table);
    let updated = plan.updates.iter().map(|item| item.id);
    let others = rules
        .chain(losses)
        .chain(updated)
        .chain(alter::linked_tables(plan, state.catalog()));
    let sequences = plan
        .sequences
        .changed
        .iter()
        .map(|of| (of.item.id, LockMode::ShareRowExclusive));
    others
        .map(|id| (id, LockMode::Exclusive))
        .chain(sequences)
        .chain([(plan.id, mode)])
        .collect()
}

pub(super) fn locks_of(
    point: &ReadPoint,
    wanted: impl IntoIterator<Item = (GlobalId, LockMode)>,
) -> Vec<Lock> {
    wanted
        .into_iter()
        .filter_map(|(id, mode)| relation_lock(point, id, mode))
        .collect()
}

/// Takes the locks, and has the statement run again if rows were committed between its read point
/// and the grant.
pub(super) async fn lock_and_advance(
    attempt: &mut Attempt<'_>,
    locks: Vec<Lock>,
    point: &ReadPoint,
) -> Result<(), Failure> {
    let tables = Vec::from_iter(
        locks
            .iter()
            .filter(|lock| lock.mode.excludes_writers())
            .filter_map(|lock| lock.object.shard()),
    );
    if lock_relations(attempt, point, locks).await? {
        let latest = attempt.adapter.env().storage().view();
        if tables
            .into_iter()
            .filter_map(|shard| latest.shard(shard))
            .any(|table| table.last_write() > point.ts)
        {
            return Err(Failure::Locking(LockRetry::Outdated));
        }
    }
    Ok(())
}

/// Locks the tables that get a new version by the transaction's operations from position `first`
/// on. `before` is the state without these.
pub(super) async fn lock_changed(
    attempt: &mut Attempt<'_>,
    before: &State,
    first: usize,
    point: &ReadPoint,
) -> Result<()> {
    let ops = attempt
        .txn
        .catalog_changes()
        .ops()
        .get(first..)
        .unwrap_or_default();
    // DROP DATABASE refuses or ends the sessions that use the tables.
    if !has_table_locks(attempt.adapter)
        || ops
            .iter()
            .any(|op| matches!(op, CatalogOp::DropDatabase(_)))
    {
        return Ok(());
    }
    let changed: Vec<_> = ops
        .iter()
        .flat_map(|op| changed_tables(before, op))
        .collect();
    lock_and_wait(attempt, locks_of(point, changed).into()).await
}

fn changed_tables(state: &State, op: &CatalogOp) -> Vec<(GlobalId, LockMode)> {
    let catalog: &Catalog = state.catalog();
    let (ids, mode) = match op {
        CatalogOp::DropItems(ids) => (ids.clone(), LockMode::AccessExclusive),
        CatalogOp::UpdateItem(item) if state.changes_only_text(item) => return vec![],
        CatalogOp::UpdateItem(item) | CatalogOp::ChangeTable { item, .. } => {
            (vec![item.id], LockMode::Exclusive)
        }
        CatalogOp::RenameItem { id, .. } => (vec![*id], LockMode::AccessExclusive),
        CatalogOp::SetRules { table, rules } => (
            Vec::from_iter(changed_by_rules(state.catalog(), *table, rules)),
            LockMode::Exclusive,
        ),
        CatalogOp::ChangeType(ty) => {
            let users = catalog
                .items
                .values()
                .filter(|item| item.has_type(ty.id.oid()));
            (users.map(|item| item.id).collect(), LockMode::Exclusive)
        }
        _ => return vec![],
    };
    ids.into_iter().map(|id| (id, mode)).collect()
}

/// LOCK TABLE.
pub(super) async fn lock_table(
    attempt: &mut Attempt<'_>,
    tables: &[GlobalId],
    mode: LockMode,
    nowait: bool,
    point: &ReadPoint,
) -> Result<Output, Failure> {
    if attempt.txn.status().is_single() {
        let message = "LOCK TABLE can only be used in transaction blocks";
        return Err(SqlError::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, message).into());
    }
    let locks = locks_of(point, tables.iter().map(|table| (*table, mode)));
    match lock_and_advance(attempt, locks.clone(), point).await {
        Err(Failure::Locking(LockRetry::Blocked(wanted))) if nowait => {
            let catalog = point.state.catalog();
            let table = wanted
                .locks
                .iter()
                .find_map(|lock| catalog.item(catalog.items.owner_of(lock.object.shard()?)?));
            let message = format!(
                "could not obtain lock on relation \"{}\"",
                table.map_or("", |table| &table.name)
            );
            return Err(SqlError::new(SqlState::LOCK_NOT_AVAILABLE, message).into());
        }
        locked => locked?,
    }
    if mode.excludes_writers() && attempt.txn.status().is_read_committed() {
        // This level checks no reads. If the lock is lost, the commit must find the writes that it
        // should have excluded.
        attempt
            .txn
            .read_tables(locks.iter().filter_map(|lock| lock.object.shard()));
    }
    Ok(Output::Complete("LOCK TABLE".to_owned()))
}
