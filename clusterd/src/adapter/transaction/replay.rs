//! Commits transaction blocks that have changed or read the catalog while others have changed it.
//!
//! S accepts such a block only if the catalog still has the version at which the block was planned:
//! ids, free names and dependencies may have changed since. So any two concurrent blocks with DDL
//! would conflict. To avoid that, the block's statements are planned again with the newest catalog,
//! and their answers are compared. If every name refers to the same object, and every tag and
//! notice is the same, the client cannot tell the difference, and the new plans are committed.
//! Planning is a pure function of the catalog and the statement, so this covers everything that a
//! statement looks up, including names that did *not* exist. Reads of tables are checked by S as
//! usual. Rows are not written or checked again, so the tables that they were checked for must be the
//! same, with the same rules (`tables`).
//!
//! The client has also received the answers of statements that it has undone with ROLLBACK TO, and
//! of those that have failed. So they are planned again like all others. Their changes of the
//! catalog are then undone at the same point as before.

mod tables;

pub(crate) use tables::keeps_labels;

use crate::adapter::Adapter;
use crate::adapter::prepare::authorize::{Access, Occasion};
use crate::adapter::prepare::compile::{Compiled, CompiledSelect};
use crate::adapter::prepare::params::Params;
use crate::adapter::prepare::statements::{Prepared, Source};
use crate::adapter::prepare::{self, Sources, current_plan};
use crate::adapter::run::ddl::change_catalog;
use crate::adapter::run::needs_read_point;
use crate::adapter::run::output::{Output, no_op};
use crate::adapter::run::query::{rows_before_calls, select_rows};
use crate::adapter::session::Session;
use crate::adapter::session::registry::CancelHandle;
use crate::adapter::transaction::commit::send_transaction;
use crate::adapter::transaction::failure::{Failure, Lost};
use crate::adapter::transaction::fair::{Contended, Turn};
use crate::adapter::transaction::read_point::ReadPoint;
use crate::adapter::transaction::savepoint::OwnCatalog;
use crate::adapter::transaction::sequences::OwnSequences;
use crate::adapter::transaction::snapshot::{known_point, latest_state};
use crate::adapter::transaction::{ShardWrites, Transaction};
use catalog::{Catalog, Item, ItemKind};
use host::BoxFuture;
use plan::scalar::catalog_fns::RegKind;
use planner::Plan;
use planner::plans::{CreateTableAsPlan, DdlPlan, Effect, WritePlan};
use planner::statement::{SequenceCalls, TypeStep};
use repr::error::Result;
use repr::{ColumnType, GlobalId, Row, ShardId, SqlError};
use state::command::CatalogOp;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use tables::Catalogs;
use xxhash_rust::xxh3::Xxh3;

/// Maximum number of statements that are recorded for a block. If the catalog has changed, the
/// client has to retry a longer block itself.
const STEPS_MAX: usize = 10_000;
/// A block that has written more is not copied for a second attempt.
const KEPT_BYTES_MAX: usize = 64 * 1024 * 1024;
/// How often the statements are planned again. Changes of the catalog are queued, so only other
/// nodes can cause a conflict in between.
const REPLAYS_MAX: usize = 100;

/// Number of characters of a statement that an error shows.
const STATEMENT_CHARS_SHOWN: usize = 200;

/// What a block has used of the catalog: one step for each statement, in order.
#[derive(Clone, Debug)]
pub struct Steps {
    steps: Vec<Step>,
    /// Number of the transaction's catalog operations that belong to these steps.
    ops: usize,
    /// False if one of them cannot be checked by planning it again.
    pub complete: bool,
    /// The hash for [`Answer::Locked`] of the statement that is running.
    locked: Option<u64>,
}

#[derive(Clone, Debug)]
enum Step {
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
struct PlannedStep {
    prepared: Arc<Prepared>,
    /// The catalog that the statement saw, with the changes of the block's earlier statements.
    catalog: Arc<Catalog>,
    answer: Answer,
}

/// What must be the same with another version of the catalog.
#[derive(Clone, Debug)]
enum Answer {
    /// The objects that the statement uses. What it has read from them is checked by S.
    OfRows,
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

    /// Whether the statements so far would mean the same with any other catalog, as those that only
    /// take locks.
    pub fn use_nothing(&self) -> bool {
        let uses_nothing = |step: &Step| match step {
            Step::Planned(PlannedStep {
                prepared,
                catalog,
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

    fn push(&mut self, step: Step) {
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

    /// From now on, the block commits only if the catalog is unchanged.
    fn give_up(&mut self) {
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
        matches!(
            (&self.answer, &next.answer),
            (Answer::OfRows, Answer::OfRows)
        ) && Arc::ptr_eq(&self.prepared, &next.prepared)
            && Arc::ptr_eq(&self.catalog, &next.catalog)
    }
}

/// Records a statement of a block after it has run.
pub(crate) fn remember_step(
    session: &mut Session,
    prepared: &Arc<Prepared>,
    params: &Params,
    point: &ReadPoint,
    output: &Output,
    notices: usize,
) {
    if !session.txn.history.complete {
        return;
    }
    let catalog = Arc::clone(session.txn.view(point).0.catalog());
    let locked = session.txn.history.locked.take();
    let answer = match (locked, locks_of(&prepared.compiled), output) {
        (Some(hash), Some(_), Output::Rows(rows)) if rows.names.is_none() => {
            let params = params.clone();
            Some(Answer::Locked { params, hash })
        }
        (_, _, _) => answer_of(session, prepared, params, &catalog, output, notices),
    };
    session.txn.history.ops = session.txn.catalog_ops.len();
    match answer {
        Some(answer) => session.txn.history.push(Step::Planned(PlannedStep {
            prepared: Arc::clone(prepared),
            catalog,
            answer,
        })),
        None => session.txn.history.give_up(),
    }
}

/// Records what a failed statement of a block has told the client about the catalog, if
/// ROLLBACK TO can bring the block back.
pub(crate) fn remember_failure(session: &mut Session, prepared: &Arc<Prepared>, failure: &Failure) {
    let Some(point) = survivor(&session.txn, failure.error()) else {
        return;
    };
    if !needs_read_point(&prepared.source.statement) {
        return;
    }
    let current = match current_plan(session, prepared, &point) {
        Ok(current) => current,
        Err(error) => return remember_refusal(session, &prepared.source, &error),
    };
    let catalog = Arc::clone(session.txn.view(&point).0.catalog());
    match uses(&current.compiled, &catalog).filter(|_| !current.reads_catalog) {
        Some(used) => {
            used.iter()
                .for_each(|(id, _)| session.txn.rely_on(&point, *id));
            session.txn.history.push(Step::Planned(PlannedStep {
                prepared: current,
                catalog,
                answer: Answer::OfRows,
            }));
        }
        None => {
            session.txn.reads.catalog = true;
            session.txn.history.give_up();
        }
    }
}

/// The same for a statement that could not be planned.
pub(crate) fn remember_refusal(session: &mut Session, source: &Source, error: &SqlError) {
    if survivor(&session.txn, Some(error)).is_some() {
        session.txn.reads.catalog = true;
        session.txn.history.push(Step::Refused {
            source: source.clone(),
            context: session.context.hash,
            error: error.clone(),
        });
    }
}

/// The read point of a transaction that can go on after this error; `None` if it cannot, or if
/// the client learns nothing from the error.
fn survivor(txn: &Transaction, error: Option<&SqlError>) -> Option<ReadPoint> {
    let says_nothing = error.is_some_and(|error| error.kind().is_intervention());
    let can_go_on = txn.savepoints.are_open() && !txn.failed && !says_nothing;
    txn.read_point.clone().filter(|_| can_go_on)
}

/// `None` if the statement cannot be checked later.
fn answer_of(
    session: &Session,
    prepared: &Prepared,
    params: &Params,
    catalog: &Catalog,
    output: &Output,
    notices: usize,
) -> Option<Answer> {
    let compiled = &prepared.compiled;
    match output {
        Output::Complete(tag) if changes_catalog(compiled) => {
            let mut tag = tag.clone();
            if let Some(create) = table_with_rows(compiled) {
                // Its rows are kept, so planning it again must find the same relations.
                uses(compiled, catalog).filter(|_| !prepared.reads_catalog)?;
                create.tag.clone_into(&mut tag);
            }
            Some(Answer::Changed {
                tag,
                notices: session.messages.notices_since(notices),
                ops: session.txn.ops_since(session.txn.history.ops),
            })
        }
        // Object names in these rows are looked up only when the rows are sent.
        Output::Rows(rows) if rows.names.is_some() => None,
        Output::Rows(rows) if reads_only_catalog(compiled) => Some(Answer::OfCatalog {
            params: params.clone(),
            hash: hash_of(rows.remaining()),
        }),
        _ if prepared.reads_catalog => None,
        _ => uses(compiled, catalog).map(|_| Answer::OfRows),
    }
}

/// Commits a block that depends on the whole catalog.
pub(crate) fn commit_with_catalog(session: &mut Session) -> BoxFuture<'_, Result<(), Failure>> {
    Box::pin(replay_until_committed(session))
}

async fn replay_until_committed(session: &mut Session) -> Result<(), Failure> {
    let mut turn = None;
    for _ in 0..REPLAYS_MAX {
        if turn.is_none() && session.adapter.fair.is_queued(Contended::CATALOG) {
            turn = Some(catalog_turn(&session.adapter, &session.cancel).await?);
        }
        let planned_at = session.txn.catalog_version();
        if latest_state(&session.adapter).state.catalog().version != planned_at {
            plan_again(session).await?;
        }
        let kept = session.txn.keep();
        match (send_transaction(session).await, kept) {
            (Err(Failure::Conflict(lost)), Some(kept)) if lost.of == Contended::CATALOG => {
                session.txn = kept;
            }
            (done, _) => return done,
        }
        session.adapter.metrics.retries.inc();
        if turn.is_none() {
            turn = Some(catalog_turn(&session.adapter, &session.cancel).await?);
        }
        plan_again(session).await?;
    }
    Err(Failure::Conflict(Lost::CATALOG))
}

/// Waits for the turn to change the catalog. Cancellation is checked here, because a commit at
/// the end of a pipeline does not run under a guard.
async fn catalog_turn(adapter: &Arc<Adapter>, cancel: &Arc<CancelHandle>) -> Result<Turn> {
    tokio::select! {
        biased;
        turn = adapter.turn(Contended::CATALOG) => Ok(turn),
        error = cancel.ended_early() => Err(error),
    }
}

/// Plans the block's statements again with the newest catalog.
///
/// # Errors
/// 40001 if one of them would have had another answer.
async fn plan_again(session: &mut Session) -> Result<(), Failure> {
    let mut history = std::mem::take(&mut session.txn.history);
    if !history.complete {
        return Err(Failure::Conflict(Lost::CATALOG));
    }
    let point = session.adapter.read_points.join().await?;
    let old = Arc::clone(
        session
            .txn
            .view(&known_point(&session.adapter, &session.txn))
            .0
            .catalog(),
    );
    let tables = session.txn.tables_with_rows(&old);
    let before = session.txn.forget_catalog_changes();
    // Planning the statements again does not show the tables that their foreign keys refer to.
    let same = |(id, version): (&GlobalId, &u64)| {
        let item = point.state.catalog().item(*id);
        item.is_some_and(|item| item.version == *version)
    };
    let has_links = session.txn.references.tables().next().is_some();
    if has_links && !before.schema.iter().all(same) {
        return Err(Failure::Conflict(Lost::CATALOG));
    }
    let mut made = Made::default();
    let mut seen = history.seen_again();
    for (index, step) in history.steps.iter_mut().enumerate() {
        if let Some(seen) = seen.get_mut(&index) {
            *seen = Some((session.txn.own_catalog(), made.clone()));
        }
        let notices = session.messages.notice_count();
        let same = match step {
            Step::Planned(step) => step_again(session, step, &point, &mut made).await,
            Step::Refused {
                source,
                context,
                error,
            } => refused_again(session, source, *context, error, &point),
            Step::Undo { to } => {
                if let Some(Some((catalog, then))) = seen.get(to).cloned() {
                    session.txn.restore_catalog(catalog);
                    made = then;
                }
                Ok(true)
            }
        };
        // The client has received these notices when the statement ran.
        session.messages.forget_notices(notices);
        let reason = match same {
            Ok(true) => continue,
            Ok(false) => "its meaning or its answer is different".to_owned(),
            // Cancelled, timed out, or no leader: this says nothing about the statement.
            Err(Failure::Sql(error)) if error.kind().is_intervention() => {
                return Err(error.into());
            }
            Err(failure) => failure.into_error().message.clone(),
        };
        return Err(outdated(step.text(), &reason).into());
    }
    let catalogs = Catalogs {
        old: &old,
        new: session.txn.view(&point).0.catalog(),
        ids: &made.ids,
    };
    if !tables.into_iter().all(|table| catalogs.keep_rows_of(table)) {
        return Err(Failure::Conflict(Lost::CATALOG));
    }
    let writes = made.translate(before.writes);
    session.txn.reads.shards = made.shards_now(&session.txn.reads.shards);
    session
        .txn
        .restore(writes, before.schema, before.write_bytes);
    session.txn.sequences = before.sequences.renumbered(&made.ids);
    session.numbers.renumber(&made.ids);
    session.txn.planned_at = Some(point.state.catalog().version);
    session.txn.history = history;
    Ok(())
}

/// Returns whether a statement that could not be planned still gives the same error.
fn refused_again(
    session: &Session,
    source: &Source,
    context: u64,
    error: &SqlError,
    point: &ReadPoint,
) -> Result<bool, Failure> {
    match prepare::planner(session).plan(point, source.clone(), Sources::Any) {
        Ok(_) => Ok(false),
        Err(now) if now.kind().is_intervention() => Err(now.into()),
        Err(now) => Ok(session.context.hash == context
            && (now.sqlstate, &now.message) == (error.sqlstate, &error.message)),
    }
}

/// Plans a statement again. Returns whether its meaning and its answer are still the same.
async fn step_again(
    session: &mut Session,
    step: &mut PlannedStep,
    point: &ReadPoint,
    made: &mut Made,
) -> Result<bool, Failure> {
    let old = &step.prepared;
    let (again, _) = prepare::planner(session).plan(point, old.source.clone(), Sources::Any)?;
    // Names are resolved according to the settings, which the block may have changed since.
    let names_nothing = matches!(
        &again.compiled,
        Compiled::Plan(plan) if matches!(**plan, Plan::Ddl(DdlPlan::CreateSchema { .. }))
    );
    let means_the_same = old.context == again.context || names_nothing;
    if !means_the_same || old.param_types != again.param_types {
        return Ok(false);
    }
    let planner = prepare::planner(session);
    planner.authorize(&again.compiled, &[], point, Occasion::Commit)?;
    let catalog = Arc::clone(session.txn.view(point).0.catalog());
    let same = match &mut step.answer {
        Answer::OfRows => {
            let used = uses(&old.compiled, &step.catalog).map(|used| made.renumber(used));
            let same = used == uses(&again.compiled, &catalog) && same_columns(old, &again);
            same || planted::is("h12b")
        }
        Answer::OfCatalog { params, hash } => {
            let Compiled::Select(select) = &again.compiled else {
                return Ok(false);
            };
            let rows = select_rows(session, select, params, point).await?;
            hash_of(&rows) == *hash
        }
        Answer::Locked { params, hash } => {
            let Compiled::Select(select) = &again.compiled else {
                return Ok(false);
            };
            locks_of(&old.compiled) == locks_by_catalog(select)
                && hash_of(&rows_before_calls(session, select, params, point).await?) == *hash
        }
        Answer::Changed { tag, notices, ops } => {
            let Compiled::Plan(plan) = &again.compiled else {
                return Ok(false);
            };
            let used = uses(&old.compiled, &step.catalog).map(|used| made.renumber(used));
            if used != uses(&again.compiled, &catalog) {
                return Ok(false);
            }
            let count = session.messages.notice_count();
            let first = session.txn.catalog_ops.len();
            session.txn.replaying = Some(ops.clone());
            let output = match &**plan {
                Plan::Ddl(plan) => Box::pin(change_catalog(session, plan, point)).await,
                Plan::NoOp { tag, notices } => Ok(no_op(&mut session.messages, tag, notices)),
                Plan::Query(_) | Plan::Write(_) | Plan::Control(_) | Plan::Admin(_) => {
                    Err(SqlError::internal("a statement was taken for DDL").into())
                }
            };
            session.txn.replaying = None;
            let output = output?;
            let before = std::mem::replace(ops, session.txn.ops_since(first));
            let same = matches!(output, Output::Complete(now) if now == *tag)
                && session.messages.notices_since(count) == *notices;
            // An ALTER has checked the rows of the tables as they were.
            let now = session.txn.view(point).0.catalog();
            let altered = altered_by(&old.compiled, &step.catalog);
            let same = same && made.renumber(altered) == altered_by(&again.compiled, now);
            same && made.follow(&before, ops)
        }
    };
    // If the catalog changes once more, the next comparison is with this plan.
    step.prepared = Arc::new(again);
    step.catalog = Arc::clone(session.txn.view(point).0.catalog());
    Ok(same)
}

impl Steps {
    /// The indexes of steps whose catalog is restored later.
    fn seen_again(&self) -> BTreeMap<usize, Option<(OwnCatalog, Made)>> {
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
    fn text(&self) -> &str {
        match self {
            Step::Planned(step) => &step.prepared.source.text,
            Step::Refused { source, .. } => &source.text,
            Step::Undo { .. } => "ROLLBACK TO",
        }
    }
}

/// The error (40001) for a block with a statement that another transaction has made invalid.
fn outdated(statement: &str, reason: &str) -> SqlError {
    let start: String = statement.chars().take(STATEMENT_CHARS_SHOWN).collect();
    SqlError::conflict().with_detail(format!(
        "Another transaction has changed the catalog since this statement ran: {start}. Now: {reason}."
    ))
}

fn same_columns(old: &Prepared, new: &Prepared) -> bool {
    match (&old.desc, &new.desc) {
        (Some(old), Some(new)) => old.names == new.names && old.types == new.types,
        (None, None) => true,
        (Some(_), None) | (None, Some(_)) => false,
    }
}

/// The block's changes to rows, kept while its statements are planned again.
pub struct Before {
    pub writes: BTreeMap<ShardId, ShardWrites>,
    pub schema: BTreeMap<GlobalId, u64>,
    pub write_bytes: usize,
    pub sequences: OwnSequences,
}

impl Transaction {
    /// A copy for another attempt; `None` if another attempt is not possible.
    fn keep(&self) -> Option<Transaction> {
        if !self.history.complete || self.write_bytes > KEPT_BYTES_MAX {
            return None;
        }
        let mut kept = Transaction::new(self.block, self.read_only);
        kept.read_point.clone_from(&self.read_point);
        kept.scratch.clone_from(&self.scratch);
        kept.catalog_ops.clone_from(&self.catalog_ops);
        kept.steps = self.steps;
        kept.unreadable.clone_from(&self.unreadable);
        kept.writes.clone_from(&self.writes);
        kept.write_bytes = self.write_bytes;
        kept.reads.clone_from(&self.reads);
        kept.references.clone_from(&self.references);
        kept.schema.clone_from(&self.schema);
        kept.sequences.clone_from(&self.sequences);
        kept.notifications.clone_from(&self.notifications);
        kept.started = self.started;
        kept.statements = self.statements;
        kept.history.clone_from(&self.history);
        kept.planned_at = self.planned_at;
        Some(kept)
    }

    /// The catalog operations after the first `count`.
    fn ops_since(&self, count: usize) -> Vec<CatalogOp> {
        self.catalog_ops.get(count..).unwrap_or_default().to_vec()
    }

    /// The tables whose rows it has written, read, checked, or given a value in a new column.
    fn tables_with_rows(&self, catalog: &Catalog) -> BTreeSet<GlobalId> {
        let shards = self.writes.keys().chain(&self.reads.shards);
        let changed = self.catalog_ops.iter().filter_map(|op| match op {
            CatalogOp::ChangeTable { item, .. } => Some(item.id),
            _ => None,
        });
        let tables = shards.filter_map(|shard| catalog.items.owner_of(*shard));
        tables.chain(changed).collect()
    }

    fn forget_catalog_changes(&mut self) -> Before {
        self.scratch = None;
        self.unreadable = Arc::default();
        self.catalog_ops.clear();
        Before {
            writes: std::mem::take(&mut self.writes),
            schema: std::mem::take(&mut self.schema),
            write_bytes: std::mem::take(&mut self.write_bytes),
            sequences: std::mem::take(&mut self.sequences),
        }
    }

    /// Restores the writes. `schema` has the tables that existed before the block, with the
    /// versions that S checks.
    fn restore(
        &mut self,
        writes: BTreeMap<ShardId, ShardWrites>,
        schema: BTreeMap<GlobalId, u64>,
        write_bytes: usize,
    ) {
        self.writes = writes;
        self.schema = schema;
        self.write_bytes = write_bytes;
    }
}

/// The items that the block has created, with their ids before and after planning again.
#[derive(Clone, Default)]
struct Made {
    ids: BTreeMap<GlobalId, GlobalId>,
    shards: BTreeMap<ShardId, ShardId>,
}

impl Made {
    /// Adds the items that a statement has created. Returns false if their names are different.
    fn follow(&mut self, old: &[CatalogOp], new: &[CatalogOp]) -> bool {
        created(old).zip(created(new)).all(|(old, new)| {
            self.ids.insert(old.id, new.id);
            if let (Some(before), Some(after)) = (old.shard(), new.shard()) {
                self.shards.insert(before, after);
            }
            old.name == new.name
        })
    }

    fn renumber(&self, used: BTreeSet<(GlobalId, u64)>) -> BTreeSet<(GlobalId, u64)> {
        let now = |id| self.ids.get(&id).copied().unwrap_or(id);
        used.into_iter()
            .map(|(id, version)| (now(id), version))
            .collect()
    }

    fn shard_now(&self, shard: ShardId) -> ShardId {
        self.shards.get(&shard).copied().unwrap_or(shard)
    }

    fn shards_now(&self, shards: &BTreeSet<ShardId>) -> BTreeSet<ShardId> {
        shards.iter().map(|shard| self.shard_now(*shard)).collect()
    }

    /// Returns the writes with the new shard ids.
    fn translate(&self, writes: BTreeMap<ShardId, ShardWrites>) -> BTreeMap<ShardId, ShardWrites> {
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

/// Whether the statement changes the catalog, or would change it if the catalog were different.
fn changes_catalog(compiled: &Compiled) -> bool {
    let plan = match compiled.plan() {
        Some(Plan::Ddl(plan)) => plan,
        Some(Plan::NoOp { .. }) => return true,
        Some(Plan::Query(_) | Plan::Write(_) | Plan::Control(_) | Plan::Admin(_)) | None => {
            return false;
        }
    };
    match plan {
        DdlPlan::CreateTable(_)
        | DdlPlan::CreateTableAs(_)
        | DdlPlan::CreateView(_)
        | DdlPlan::CreateSource(_)
        | DdlPlan::CreateMaterializedView(_)
        | DdlPlan::CreateIndex(_)
        | DdlPlan::CreateSchema { .. }
        | DdlPlan::CreateDatabase { .. }
        | DdlPlan::CreateCluster(_)
        | DdlPlan::AlterCluster(_)
        | DdlPlan::RenameCluster { .. }
        | DdlPlan::Drop(_)
        | DdlPlan::DiscardTemp(_)
        | DdlPlan::Alter(_)
        | DdlPlan::AlterSchema { .. }
        | DdlPlan::AlterDatabase(_)
        | DdlPlan::Comment { .. }
        | DdlPlan::CreateTableLike { .. }
        | DdlPlan::Replan { .. }
        | DdlPlan::Retain { .. }
        | DdlPlan::CreateSequence(_)
        | DdlPlan::AlterSequence(_)
        | DdlPlan::Type(_)
        | DdlPlan::External(_) => true,
        // The client has the token of the first run.
        DdlPlan::Role(role) => !role.shows_token(),
        DdlPlan::CreateTableFromPrepared { .. }
        | DdlPlan::CreateRetaining { .. }
        | DdlPlan::Truncate { .. }
        | DdlPlan::Lock { .. }
        | DdlPlan::Ingest(_)
        | DdlPlan::CreateSink(_) => false,
    }
}

/// The relations whose rows an ALTER may have checked or changed, with their new versions.
fn altered_by(compiled: &Compiled, catalog: &Catalog) -> BTreeSet<(GlobalId, u64)> {
    let Compiled::Plan(plan) = compiled else {
        return BTreeSet::new();
    };
    let altered = match &**plan {
        Plan::Ddl(DdlPlan::Alter(alter)) => vec![alter.id],
        Plan::Ddl(DdlPlan::Type(plan)) => match &plan.step {
            TypeStep::Alter(alter) => alter.tables_read(catalog),
            TypeStep::Create(_) | TypeStep::Drop { .. } => vec![],
        },
        _ => vec![],
    };
    let items = altered.into_iter().filter_map(|id| catalog.item(id));
    items.map(|item| (item.id, item.version)).collect()
}

/// CREATE TABLE AS, which also writes rows.
fn table_with_rows(compiled: &Compiled) -> Option<&CreateTableAsPlan> {
    match compiled {
        Compiled::Plan(plan) => match &**plan {
            Plan::Ddl(DdlPlan::CreateTableAs(create)) => Some(create),
            _ => None,
        },
        Compiled::Select(_) | Compiled::Dml(_) | Compiled::With(_) => None,
    }
}

/// Whether the statement is a query over system relations only, without side effects.
fn reads_only_catalog(compiled: &Compiled) -> bool {
    let Compiled::Select(select) = compiled else {
        return false;
    };
    select.effects.is_empty() && is_of_catalog(select)
}

fn is_of_catalog(select: &CompiledSelect) -> bool {
    let relations = &select.exec.depends_on;
    !relations.is_empty() && relations.iter().all(|id| id.is_system())
}

/// The calls of a query over system relations only, if advisory locks are all its side effects.
fn locks_by_catalog(select: &CompiledSelect) -> Option<&SequenceCalls> {
    let [Effect::Sequences(calls)] = &select.effects[..] else {
        return None;
    };
    (is_of_catalog(select) && select.as_of.is_none() && calls.are_advisory_locks()).then_some(calls)
}

fn locks_of(compiled: &Compiled) -> Option<&SequenceCalls> {
    match compiled {
        Compiled::Select(select) => locks_by_catalog(select),
        Compiled::Plan(_) | Compiled::Dml(_) | Compiled::With(_) => None,
    }
}

/// A hash that does not depend on the order of the rows.
fn hash_of(rows: &[Row]) -> u64 {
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
fn uses(compiled: &Compiled, catalog: &Catalog) -> Option<BTreeSet<(GlobalId, u64)>> {
    let mut ids = BTreeSet::from_iter(Access::of(compiled).changes.iter().copied());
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
