//! Records how the statements of a transaction block have used the catalog, so that they can be
//! planned again at COMMIT (`frontend::run::replay`).

use crate::Attempt;
use crate::adapter::read_point::ReadPoint;
use crate::context::NameLookup;
use crate::settings::SavedSettings;
use crate::statement::access::AccessMode;
use crate::statement::compiled::{Compiled, CompiledSelect};
use crate::statement::params::Params;
use crate::statement::prepared::{Prepared, Source};
use crate::transaction::reads::Read;
use crate::transaction::savepoint::{OwnCatalog, Savepoints};
use crate::transaction::sequences::OwnSequences;
use crate::transaction::{CurrentStatement, Transaction, WritesByShard};
use catalog::{Catalog, Item, ItemKind};
use plan::scalar::catalog_fns::RegKind;
use planner::Plan;
use planner::plans::AdminPlan;
use planner::plans::{DdlPlan, Effect, WritePlan};
use planner::statement::SequenceCalls;
use repr::{ColumnType, GlobalId, Row, ShardId, SqlError};
use state::command::CatalogOp;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use xxhash_rust::xxh3::Xxh3;

/// Maximum number of statements that are recorded for a block. If the catalog has changed, the
/// client has to retry a longer block itself.
const STEPS_MAX: usize = 10_000;

/// A block that has written more is not copied for a second attempt.
const KEPT_BYTES_MAX: usize = 64 * 1024 * 1024;

/// A block's uses of the catalog: one step for each statement, in order.
#[derive(Clone, Debug)]
pub struct Steps {
    steps: Vec<Step>,
    /// Number of the transaction's catalog operations that belong to these steps.
    ops: usize,
    complete: bool,
    /// The hash for [`Answer::Locked`] of the statement that is running.
    locked: Option<u64>,
}

#[derive(Clone, Debug)]
pub enum Step {
    Planned(PlannedStep),
    /// The statement could not be planned.
    Refused {
        source: Source,
        /// As in [`Prepared::context`].
        context: u64,
        error: SqlError,
    },
    /// ROLLBACK TO: the catalog is again the one that the step with this index saw.
    Undo {
        to: usize,
    },
}

#[derive(Clone, Debug)]
pub struct PlannedStep {
    pub prepared: Arc<Prepared>,
    /// The catalog that the statement saw, with the changes of the block's earlier statements.
    pub catalog: Arc<Catalog>,
    /// The settings by which its names and literals were resolved.
    pub settings: SavedSettings,
    pub answer: Answer,
}

/// The part of a statement's result that must stay the same under another catalog version.
#[derive(Clone, Debug)]
pub enum Answer {
    /// The objects that the statement uses. Its reads from them are checked by S.
    OfRows,
    /// The same, and the names that its functions have looked up.
    OfNames(Vec<NameLookup>),
    /// For a statement that changes the catalog: its tag and notices. `ops` are the changes.
    Changed {
        tag: String,
        notices: Vec<String>,
        ops: Vec<CatalogOp>,
    },
    /// For a query over system relations: a hash of its rows.
    OfCatalog { params: Params, hash: u64 },
    /// For a query that takes advisory locks for rows of system relations, as Terraform does for
    /// roles: a hash of the rows that say which locks. They are not taken again.
    Locked { params: Params, hash: u64 },
}

impl Default for Steps {
    fn default() -> Self {
        Steps {
            steps: vec![],
            ops: 0,
            complete: true,
            locked: None,
        }
    }
}

impl Steps {
    pub fn count(&self) -> usize {
        self.steps.len()
    }

    /// Whether every statement of the block can be checked by planning it again.
    pub fn is_complete(&self) -> bool {
        self.complete
    }

    pub fn planned(&self) -> impl Iterator<Item = &PlannedStep> {
        self.steps.iter().filter_map(|step| match step {
            Step::Planned(step) => Some(step),
            Step::Refused { .. } | Step::Undo { .. } => None,
        })
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut Step> {
        self.steps.iter_mut()
    }

    /// Number of the transaction's catalog operations before the running statement.
    pub fn earlier_ops(&self) -> usize {
        self.ops
    }

    /// Called when a statement has ended, after which the transaction has `ops` catalog operations.
    pub fn end_statement(&mut self, ops: usize) {
        (self.ops, self.locked) = (ops, None);
    }

    /// The hash that [`Steps::note_calls`] has recorded for the running statement.
    pub fn locked_rows_hash(&self) -> Option<u64> {
        self.locked
    }

    /// Whether the statements so far would mean the same with any other catalog, as those that only
    /// take locks.
    pub fn use_nothing(&self) -> bool {
        let uses_nothing = |step: &Step| match step {
            Step::Planned(PlannedStep {
                prepared,
                catalog,
                settings: _,
                answer: Answer::OfRows,
            }) => uses(&prepared.compiled, catalog).is_some_and(|used| used.is_empty()),
            Step::Planned(_) | Step::Refused { .. } | Step::Undo { .. } => false,
        };
        self.complete && self.steps.iter().all(uses_nothing)
    }

    /// A query is about to make its calls for these rows.
    pub fn note_calls(&mut self, select: &CompiledSelect, rows: &[Row]) {
        self.locked = locks_by_catalog(select).map(|_| hash_of(rows));
    }

    pub fn push(&mut self, step: Step) {
        let is_repeated = match (self.steps.last(), &step) {
            (Some(Step::Planned(last)), Step::Planned(next)) => last.covers(next),
            (_, _) => false,
        };
        if self.steps.len() >= STEPS_MAX {
            self.give_up();
        } else if self.complete && !is_repeated {
            self.steps.push(step);
        }
    }

    /// Forgets statements whose answers the client has not seen.
    pub(super) fn truncate(&mut self, count: usize) {
        self.steps.truncate(count);
    }

    /// From now on, the block commits only if the catalog is unchanged.
    pub fn give_up(&mut self) {
        self.steps.clear();
        self.complete = false;
    }

    /// ROLLBACK TO a savepoint before which there were `to` steps. `catalog` is restored.
    pub fn undo(&mut self, to: usize, catalog: &OwnCatalog) {
        if self.ops > catalog.ops {
            self.push(Step::Undo { to });
        }
        self.ops = catalog.ops;
    }
}

impl PlannedStep {
    /// Whether `next` is the same query again, so that it needs no step of its own.
    fn covers(&self, next: &PlannedStep) -> bool {
        let is_same_answer = match (&self.answer, &next.answer) {
            (Answer::OfRows, Answer::OfRows) => true,
            (Answer::OfNames(own), Answer::OfNames(next)) => own == next,
            (_, _) => false,
        };
        is_same_answer
            && Arc::ptr_eq(&self.prepared, &next.prepared)
            && Arc::ptr_eq(&self.catalog, &next.catalog)
    }
}

/// Records a statement that could not be planned. If the block is planned again, the statement must
/// fail with the same error.
pub fn remember_refusal(attempt: &mut Attempt<'_>, source: &Source, error: &SqlError) {
    if survivor(attempt.txn, Some(error)).is_some() {
        attempt.txn.read(Read::Catalog);
        attempt
            .txn
            .catalog_changes
            .history_mut()
            .push(Step::Refused {
                source: source.clone(),
                context: attempt.context.hash,
                error: error.clone(),
            });
    }
}

/// The read point of a transaction that can go on after this error; `None` if it cannot, or if
/// the client learns nothing from the error.
pub fn survivor(txn: &Transaction, error: Option<&SqlError>) -> Option<ReadPoint> {
    let says_nothing = error.is_some_and(|error| error.kind().is_intervention());
    let can_go_on = txn.savepoints.are_open() && !txn.status.has_failed() && !says_nothing;
    txn.snapshot.read_point().cloned().filter(|_| can_go_on)
}

impl Steps {
    /// The indexes of steps whose catalog is restored later.
    pub fn seen_again(&self) -> BTreeMap<usize, Option<(OwnCatalog, CreatedIds)>> {
        let steps = self.steps.iter();
        let seen = steps.filter_map(|step| match step {
            Step::Undo { to } => Some((*to, None)),
            Step::Planned(_) | Step::Refused { .. } => None,
        });
        seen.collect()
    }
}

impl Step {
    /// The text of the statement.
    pub fn text(&self) -> &str {
        match self {
            Step::Planned(step) => &step.prepared.source.text,
            Step::Refused { source, .. } => &source.text,
            Step::Undo { .. } => "ROLLBACK TO",
        }
    }
}

/// The block's changes to rows, kept while its statements are planned again.
pub struct SavedWrites {
    pub writes: WritesByShard,
    pub schema: BTreeMap<GlobalId, u64>,
    pub write_bytes: usize,
    pub sequences: OwnSequences,
}

impl Transaction {
    /// A copy for another attempt; `None` if another attempt is not possible.
    pub fn copy_for_retry(&self) -> Option<Transaction> {
        (self.writes.bytes() <= KEPT_BYTES_MAX).then(|| Transaction {
            status: self.status.copy_for_retry(),
            snapshot: self.snapshot.copy_for_retry(),
            writes: self.writes.copy_for_retry(),
            catalog_changes: self.catalog_changes.copy_for_retry(),
            reads: self.reads.clone(),
            references: self.references.clone(),
            sequences: self.sequences.clone(),
            notifications: self.notifications.clone(),
            listening: vec![],
            deferred_events: Default::default(),
            savepoints: Savepoints::default(),
            current: CurrentStatement::default(),
        })
    }

    /// The tables whose rows the transaction has written, read, checked, or given a value in a new
    /// column.
    pub fn tables_with_rows(&self, catalog: &Catalog) -> BTreeSet<GlobalId> {
        let shards = self.writes.by_shard().keys().chain(self.reads.scanned());
        let changed = self.catalog_changes.ops().iter().filter_map(|op| match op {
            CatalogOp::ChangeTable { item, .. } => Some(item.id),
            _ => None,
        });
        let tables = shards.filter_map(|shard| catalog.items.owner_of(*shard));
        tables.chain(changed).collect()
    }

    pub fn forget_catalog_changes(&mut self) -> SavedWrites {
        self.snapshot.forget_scratch();
        self.catalog_changes.truncate(0, Arc::default());
        let write_bytes = self.writes.bytes();
        self.writes.set_bytes(0);
        let schema = self.reads.definitions().collect();
        self.reads.set_definitions(BTreeMap::new());
        SavedWrites {
            writes: self.writes.set_aside(),
            schema,
            write_bytes,
            sequences: std::mem::take(&mut self.sequences),
        }
    }

    /// Restores the writes. `schema` has the tables that existed before the block, with the
    /// versions that S checks.
    pub fn restore(
        &mut self,
        writes: WritesByShard,
        schema: BTreeMap<GlobalId, u64>,
        write_bytes: usize,
        sequences: OwnSequences,
    ) {
        self.writes.put_back(writes);
        self.sequences = sequences;
        self.reads.set_definitions(schema);
        self.writes.set_bytes(write_bytes);
    }
}

/// The items that the block has created, with their ids before and after planning again.
#[derive(Clone, Default)]
pub struct CreatedIds {
    pub ids: BTreeMap<GlobalId, GlobalId>,
    pub shards: BTreeMap<ShardId, ShardId>,
}

impl CreatedIds {
    /// Adds the items that a statement has created. Returns false if their names are different.
    pub fn follow(&mut self, old: &[CatalogOp], new: &[CatalogOp]) -> bool {
        created(old).zip(created(new)).all(|(old, new)| {
            self.ids.insert(old.id, new.id);
            if let (Some(before), Some(after)) = (old.shard(), new.shard()) {
                self.shards.insert(before, after);
            }
            old.name == new.name
        })
    }

    pub fn renumber(&self, used: BTreeSet<(GlobalId, u64)>) -> BTreeSet<(GlobalId, u64)> {
        let now = |id| self.ids.get(&id).copied().unwrap_or(id);
        used.into_iter()
            .map(|(id, version)| (now(id), version))
            .collect()
    }

    pub fn shard_now(&self, shard: ShardId) -> ShardId {
        self.shards.get(&shard).copied().unwrap_or(shard)
    }

    /// Returns the writes with the new shard ids.
    pub fn translate(&self, writes: WritesByShard) -> WritesByShard {
        let writes = writes.into_iter();
        writes
            .map(|(shard, w)| (self.shard_now(shard), w))
            .collect()
    }
}

fn created(ops: &[CatalogOp]) -> impl Iterator<Item = &Arc<Item>> {
    ops.iter().filter_map(|op| match op {
        CatalogOp::CreateItem(item) => Some(item),
        _ => None,
    })
}

pub fn reads_only_system_relations(select: &CompiledSelect) -> bool {
    let relations = &select.exec.depends_on;
    !relations.is_empty() && relations.iter().all(|id| id.is_system())
}

/// The calls of a query over system relations only, if advisory locks are all its side effects.
pub fn locks_by_catalog(select: &CompiledSelect) -> Option<&SequenceCalls> {
    let [Effect::Sequences(calls)] = &select.effects[..] else {
        return None;
    };
    (reads_only_system_relations(select) && select.as_of.is_none() && calls.are_advisory_locks())
        .then_some(calls)
}

/// A hash that does not depend on the order of the rows.
pub fn hash_of(rows: &[Row]) -> u64 {
    let hash = |row: &Row| {
        let mut hasher = Xxh3::new();
        row.hash(&mut hasher);
        hasher.finish()
    };
    rows.iter()
        .map(hash)
        .fold(rows.len() as u64, u64::wrapping_add)
}

fn is_named(column: &ColumnType) -> bool {
    RegKind::of(&column.ty).is_some()
}

/// The objects that determine what the statement does, with their versions; `None` if the plan does
/// not show them.
pub fn uses(compiled: &Compiled, catalog: &Catalog) -> Option<BTreeSet<(GlobalId, u64)>> {
    let mut ids = BTreeSet::from_iter(AccessMode::of(compiled).changes.iter().copied());
    let called = compiled.sequence_calls();
    ids.extend(called.flat_map(SequenceCalls::sequences));
    match compiled {
        Compiled::Select(select) => ids.extend(&select.exec.depends_on),
        Compiled::Dml(dml) => {
            let queries = std::iter::once(&dml.exec).chain(dml.update_query());
            ids.extend(queries.flat_map(|query| &query.depends_on));
        }
        Compiled::With(with) => {
            for part in with.parts() {
                ids.extend(uses(part, catalog)?.iter().map(|(id, _)| *id));
            }
        }
        Compiled::Plan(plan) => match &**plan {
            // Object names in the data are looked up while the data is read.
            Plan::Write(WritePlan::CopyFrom(copy)) if copy.desc.types.iter().any(is_named) => {
                return None;
            }
            Plan::Ddl(DdlPlan::Truncate { .. })
            | Plan::Write(WritePlan::CopyFrom(_))
            | Plan::Ddl(DdlPlan::Lock { .. })
            | Plan::Admin(AdminPlan::Vacuum { .. } | AdminPlan::Reindex(_))
            | Plan::Write(WritePlan::SetConstraints { keys: None, .. }) => {}
            Plan::Ddl(DdlPlan::CreateTableAs(_)) => ids.extend(plan.reads()),
            _ => return None,
        },
    }
    let version = |id: &GlobalId| match catalog.item(*id) {
        // An index does not change the answer.
        Some(item) if matches!(item.kind, ItemKind::Index(_)) => None,
        Some(item) => Some((*id, item.version)),
        None => Some((*id, 0)),
    };
    (!ids.iter().any(|id| id.is_system())).then(|| ids.iter().filter_map(version).collect())
}
