//! DELETE and UPDATE of more rows than a session should hold in memory.
//!
//! A first scan of the table finds the rows that change, and checks the new ones. Deleted rows are
//! identified by their positions in the table ([`Command::StageDeletes`]). This takes little space
//! in the log, so it also works when the disk is nearly full. If all rows go, the table is
//! truncated instead. For an UPDATE, a second scan computes the new rows and stages them in chunks.
//! The commit then refers to the staged chunks, on condition that no other transaction has changed
//! the table.
//!
//! If the rows are found by a query over several relations, that query runs first ([`found`]), and
//! the scans recognize its rows. RETURNING computes its rows again while they are sent, if they are
//! many ([`returned`]).
//!
//! In a transaction block, the changes are also applied to the block's own copy of the state, where
//! its later statements read them ([`block`]). COMMIT sends them.

mod block;
mod chunks;
mod found;
mod returned;

pub(crate) use returned::ReturningRows;

use crate::adapter::Adapter;
use crate::adapter::prepare::compile::{Compiled, CompiledDml, DmlKind};
use crate::adapter::prepare::params::Params;
use crate::adapter::run::dml::returning_rows;
use crate::adapter::run::new_rows::{self, NewRows};
use crate::adapter::run::output::RowSet;
use crate::adapter::run::query::{self, bind_reads, prepared_block, show_rows};
use crate::adapter::session::Session;
use crate::adapter::session::context::Context;
use crate::adapter::session::registry::CancelHandle;
use crate::adapter::transaction::Transaction;
use crate::adapter::transaction::commit::{CHUNK_BYTES, send_transaction};
use crate::adapter::transaction::failure::{Failure, Lost};
use crate::adapter::transaction::fair::Contended;
use crate::adapter::transaction::lease::Leases;
use crate::adapter::transaction::places::{Places, ROW_BYTES};
use crate::adapter::transaction::read_point::ReadPoint;
use crate::adapter::transaction::scratch::{self, check_level};
use crate::adapter::transaction::stage::{self, staging_token};
use crate::adapter::transaction::{Block, Queued, SentAhead, consolidate, rejection};
use catalog::{Item, ItemKind};
use chunks::Chunks;
use found::{Found, held_bytes};
use host::turn::block_in_place;
use once::Next;
use optimizer::optimize::{BoundAccess, BoundPath, Execution, SelectPath, TableAccess};
use plan::memory::Pool;
use plan::memory::Share;
use plan::mfp::{MfpPlan, MfpScratch};
use repr::error::ErrorKind;
use repr::{Diff, Level, RelationDesc, Row, RowPacker, RowRef, ShardId, SqlError, Timestamp};
use returned::{Answer, ReturnedRows, returned_row};
use state::command::Command;
use state::shard::{Shard, SnapshotCursor};
use state::{Outcome, State};
use std::fmt;
use std::sync::Arc;

/// Up to this size, the changes of an UPDATE are held in memory and written like any others.
pub(super) const UPDATED_BYTES_MAX: usize = 32 << 20;
/// Rows processed before other tasks may use the thread and cancellation is checked.
const PIECE_ROWS: usize = 1 << 14;

/// The changes of a DELETE or UPDATE.
pub(super) enum Changes {
    /// All changes, as returned by the plan.
    Few(Vec<(Row, Diff)>),
    Many(Box<Bulk>),
}

/// Changes that are too large to be held in memory.
pub(crate) struct Bulk {
    kind: DmlKind,
    shard: Arc<Shard>,
    ts: Timestamp,
    changing: Changing,
    new_rows: NewRows,
    /// Number of columns of the table.
    arity: usize,
    /// Number of rows that change, including duplicates.
    pub count: Diff,
    /// Positions of the rows that change, as in [`Command::StageDeletes`].
    places: Vec<(Row, Vec<u32>)>,
    /// Size of the rows that change, with their new versions.
    bytes: usize,
    /// For RETURNING.
    answer: Option<Answer>,
    /// The memory that the changes take in a transaction block.
    share: Option<Share>,
    /// A transaction block has a lease of its own.
    _hold: Option<Hold>,
}

impl fmt::Debug for Bulk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} rows", self.kind.name(), self.count)
    }
}

/// What the statement does with a row of the table.
#[derive(Clone)]
enum Changing {
    Plan(Arc<MfpPlan>),
    Found(Arc<Found>),
}

impl Changing {
    /// `None`: the row does not change. Otherwise the row, and for an UPDATE its new version after
    /// it.
    fn evaluate(&self, row: RowRef<'_>, scratch: &mut MfpScratch) -> Result<Option<Row>, SqlError> {
        match self {
            Changing::Plan(plan) => plan.evaluate(row, scratch),
            Changing::Found(found) => Ok(found.change(row)),
        }
    }
}

impl Bulk {
    fn walk(&self) -> Walk {
        Walk {
            changing: self.changing.clone(),
            cursor: self.shard.cursor(self.ts),
            shard: Arc::clone(&self.shard),
            buffer: RowPacker::new(),
        }
    }

    /// The rows for RETURNING; `None` without that clause.
    pub fn returned(&mut self, desc: Arc<RelationDesc>, tag: &'static str) -> Option<RowSet> {
        let mut answer = self.answer.take()?;
        let rows = match answer.collected() {
            Some((rows, share)) => RowSet::new(desc, rows, tag).holding(share),
            None => {
                let (walk, returning) = (self.walk(), answer.returning);
                let new_rows = self.new_rows.clone();
                let rows = ReturnedRows::new(walk, self.kind, self.arity, new_rows, returning);
                RowSet::scanned(desc, rows.map(Ok), tag)
            }
        };
        Some(rows.returned())
    }

    /// The new version of a row, as it is given to [`NewRows`]. The plan of an UPDATE returns the
    /// old columns, followed by the new ones.
    fn new_row(&self, row: &Row) -> Row {
        let mut columns = row.iter();
        columns.skip_n(self.arity);
        columns.take_packed(self.arity).to_row()
    }

    fn is_all(&self) -> bool {
        u64::try_from(self.count) == Ok(self.shard.rows())
    }

    fn deletes_all(&self) -> bool {
        self.kind == DmlKind::Delete && self.is_all()
    }
}

/// A scan of the table.
struct Walk {
    changing: Changing,
    cursor: SnapshotCursor,
    shard: Arc<Shard>,
    buffer: RowPacker,
}

impl Walk {
    /// Scans the next rows, until `see` returns false. `see` gets each stored row with its number
    /// of copies, and the plan's result: `None` if the row does not change. Returns false at the
    /// end of the table.
    fn go_on(
        &mut self,
        mut see: impl FnMut(RowRef<'_>, Diff, Result<Option<Row>, SqlError>) -> bool,
    ) -> bool {
        let mut scratch = MfpScratch::new();
        for _ in 0..PIECE_ROWS {
            let Some((row, diff)) = self.cursor.next_stored() else {
                return false;
            };
            let whole = self.shard.layout().whole(row, &mut self.buffer);
            let changed = self.changing.evaluate(whole, &mut scratch);
            if !see(row, diff, changed) {
                break;
            }
        }
        true
    }
}

/// A lease that keeps the table readable at the statement's timestamp, however long it takes.
struct Hold {
    leases: Leases,
    session: u64,
}

impl Hold {
    fn new(leases: &Leases, session: u64, ts: Timestamp) -> Hold {
        leases.open(session, ts);
        let leases = leases.clone();
        Hold { leases, session }
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.leases.close(self.session);
    }
}

/// Returns the changes of the statement, or a [`Bulk`] if they are too large for memory.
pub(super) async fn changes(
    session: &mut Session,
    dml: &CompiledDml,
    item: &Arc<Item>,
    params: &Params,
    point: &ReadPoint,
) -> Result<Changes, Failure> {
    if let Some(bulk) = large_table(session, dml, item, params, point)? {
        return survey(&session.txn, &session.cancel, point, bulk);
    }
    if let Some(changes) = joined(session, dml, item, params, point)? {
        return Ok(changes);
    }
    let rows = query::rows(session, &dml.exec, params, point, None).await?;
    Ok(Changes::Few(rows))
}

/// Whether the statement may change more than is held in memory. If so, it needs a transaction
/// of its own.
pub(crate) fn walks_large_table(adapter: &Adapter, compiled: &Compiled) -> bool {
    let Compiled::Dml(dml) = compiled else {
        return false;
    };
    let state = adapter.env.storage().view();
    scans_large_table(dml, &state)
}

/// Deletes all rows of a large table in a transaction block, also after other changes to it.
/// Returns their number; `None` if this is another statement.
pub(super) fn delete_all(
    session: &mut Session,
    dml: &CompiledDml,
    item: &Item,
    params: &Params,
    point: &ReadPoint,
) -> Result<Option<u64>, Failure> {
    let SelectPath::Table {
        shard,
        access: TableAccess::Scan,
        mfp,
        ..
    } = &dml.exec.path
    else {
        return Ok(None);
    };
    let is_whole = dml.kind == DmlKind::Delete
        && dml.returning.is_none()
        && mfp.predicates.is_empty()
        && mfp.temporal.is_empty();
    // If foreign keys refer to the rows, each of them has to be looked at.
    let is_in_block =
        session.txn.block != Block::Auto && session.txn.pending.is_none() && !dml.links;
    let (state, _) = session.txn.view(point);
    let large = state.shard(*shard);
    let large = large.filter(|shard| shard.bytes() > UPDATED_BYTES_MAX as u64);
    let Some(count) = large.map(|shard| shard.rows()) else {
        return Ok(None);
    };
    if !is_whole || !is_in_block {
        return Ok(None);
    }
    bind_reads(session, &dml.exec, params, point, None)?;
    scratch::write(session, point, item, *shard, vec![], true)?;
    Ok(Some(count))
}

/// The table to scan, if it is large and the statement is a transaction of its own.
fn large_table(
    session: &mut Session,
    dml: &CompiledDml,
    item: &Arc<Item>,
    params: &Params,
    point: &ReadPoint,
) -> Result<Option<Bulk>, Failure> {
    if !may_be_bulk(&session.txn, dml, item, point) || !scans_large_table(dml, &point.state) {
        return Ok(None);
    }
    let BoundPath::Table {
        shard,
        access: BoundAccess::Scan,
        mfp,
        ..
    } = bind_reads(session, &dml.exec, params, point, None)?.path
    else {
        return Ok(None);
    };
    let shard = point.state.shard(shard).ok_or(Failure::CatalogMoved)?;
    let changing = Changing::Plan(prepared_block(session, &mfp));
    let answer = new_answer(&session.context, &session.memory, dml, params, point, true);
    Ok(Some(bulk(
        session, dml, item, point, shard, changing, answer,
    )))
}

/// Whether S understands positions of rows, and the table is as it was at the read point.
fn may_be_bulk(txn: &Transaction, dml: &CompiledDml, item: &Item, point: &ReadPoint) -> bool {
    let is_unchanged = match txn.block {
        Block::Auto => !matches!(txn.queued, Queued::InRound { .. }),
        Block::Implicit | Block::Explicit => {
            let shard = item.shard().into_iter().collect();
            txn.catalog_ops.is_empty() && !txn.has_own(&shard, point)
        }
    };
    // A block may have duplicates of a deferrable key for a while.
    let is_deferrable = match &item.kind {
        ItemKind::Table(table) => table.keys.iter().any(|key| key.kind.is_deferrable()),
        _ => false,
    };
    is_unchanged
        && !(is_deferrable && txn.block != Block::Auto)
        && txn.pending.is_none()
        && dml.sequences.is_none()
        && !dml.links
        && point.state.catalog().level >= Level(1)
}

fn bulk(
    session: &Session,
    dml: &CompiledDml,
    item: &Arc<Item>,
    point: &ReadPoint,
    shard: &Arc<Shard>,
    changing: Changing,
    answer: Option<Answer>,
) -> Bulk {
    Bulk {
        kind: dml.kind,
        shard: Arc::clone(shard),
        ts: point.ts,
        changing,
        new_rows: new_rows::new_rows(&session.context, &dml.rules, item, point.state.catalog()),
        arity: item.columns().map_or(0, <[_]>::len),
        count: 0,
        places: vec![],
        bytes: 0,
        answer,
        share: None,
        _hold: (session.txn.block == Block::Auto)
            .then(|| Hold::new(&session.adapter.leases, session.key.number, point.ts)),
    }
}

/// `is_repeatable`: the rows of RETURNING can be computed from the table alone.
fn new_answer(
    context: &Context,
    memory: &Arc<Pool>,
    dml: &CompiledDml,
    params: &Params,
    point: &ReadPoint,
    is_repeatable: bool,
) -> Option<Answer> {
    let returning = dml.returning.as_ref()?;
    let catalog = point.state.catalog();
    let returning = returning_rows(context, returning, params, point.ts, catalog);
    Some(Answer::new(returning, is_repeatable, memory))
}

/// Runs the query that finds rows of a large table with the help of other relations. `None`: this
/// is no such statement, or the query needs a CLUSTER.
fn joined(
    session: &mut Session,
    dml: &CompiledDml,
    item: &Arc<Item>,
    params: &Params,
    point: &ReadPoint,
) -> Result<Option<Changes>, Failure> {
    let is_change = match dml.kind {
        DmlKind::Update | DmlKind::Delete => may_be_bulk(&session.txn, dml, item, point),
        DmlKind::Insert | DmlKind::Merge => false,
    };
    let is_computed_here = matches!(dml.exec.path, SelectPath::Interpret { .. })
        && session.context.execution() != Execution::Interpreter
        && !dml.exec.depends_on.iter().any(|id| id.is_system());
    let shard = item.shard().and_then(|shard| point.state.shard(shard));
    let shard = shard.filter(|shard| shard.bytes() > UPDATED_BYTES_MAX as u64);
    let Some(shard) = shard.filter(|_| is_change && is_computed_here) else {
        return Ok(None);
    };
    let BoundPath::Interpret { mir } = bind_reads(session, &dml.exec, params, point, None)?.path
    else {
        return Ok(None);
    };
    let arity = item.columns().map_or(0, <[_]>::len);
    let new_rows = new_rows::new_rows(&session.context, &dml.rules, item, point.state.catalog());
    let mut answer = new_answer(&session.context, &session.memory, dml, params, point, false);
    let (mut rows, mut bytes, mut found) = (vec![], 0, None::<Found>);
    let mut add = |found: &mut Found, row: Row, diff| {
        found.add(row.as_ref(), diff)?;
        match &mut answer {
            None => Ok(()),
            Some(answer) => {
                let row = returned_row(dml.kind, arity, row, &new_rows)?;
                answer.add(&row, diff)
            }
        }
    };
    let mut see = |row: RowRef<'_>, diff| {
        let row = row.to_row();
        if let Some(found) = &mut found {
            add(found, row, diff)?;
            return Ok(Next::More);
        }
        bytes += held_bytes(row.as_ref());
        rows.push((row, diff));
        if bytes > UPDATED_BYTES_MAX {
            let found = found.insert(Found::new(dml.kind, arity, &session.memory));
            for (row, diff) in std::mem::take(&mut rows) {
                add(found, row, diff)?;
            }
        }
        Ok(Next::More)
    };
    // A deleted row may be taken back, as with NOT IN.
    let settled = dml.kind == DmlKind::Update || dml.returning.is_some();
    match show_rows(session, &mir, point, settled, &mut see) {
        Ok(()) => {}
        Err(error) if error.kind() == ErrorKind::OutOfMemory => return Ok(None),
        Err(error) => return Err(error.into()),
    }
    let Some(found) = found else {
        return Ok(Some(Changes::Few(match settled {
            true => rows,
            false => consolidate(rows),
        })));
    };
    let changing = Changing::Found(Arc::new(found));
    let bulk = bulk(session, dml, item, point, shard, changing, answer);
    survey(&session.txn, &session.cancel, point, bulk).map(Some)
}

/// Finds and checks all changes. If they are small enough, it returns them as they are.
fn survey(
    txn: &Transaction,
    cancel: &Arc<CancelHandle>,
    point: &ReadPoint,
    mut bulk: Bulk,
) -> Result<Changes, Failure> {
    let mut answer = bulk.answer.take();
    let bytes_max = match (&bulk.changing, &answer) {
        // The rows do not have the columns of the other relations any more.
        (Changing::Found(_), Some(_)) => 0,
        // The changes are computed again for the block's own state.
        (_, _) if txn.block != Block::Auto => UPDATED_BYTES_MAX,
        (_, _) => gathered_bytes_max(bulk.kind),
    };
    let (mut rows, mut bytes, mut count) = (vec![], 0, 0);
    let (mut chunk, mut places) = (Places::default(), vec![]);
    let (mut error, mut refused): (Option<SqlError>, Option<SqlError>) = (None, None);
    let mut walk = bulk.walk();
    let mut see = |stored: RowRef<'_>, diff: Diff, changed: Result<Option<Row>, SqlError>| {
        chunk.add(stored, matches!(changed, Ok(Some(_))));
        if chunk.is_full() {
            places.extend(chunk.finish());
        }
        match changed {
            Ok(None) => {}
            Ok(Some(row)) => {
                count += diff;
                if refused.is_none() && bulk.kind == DmlKind::Update {
                    let new = bulk.new_rows.pass(bulk.new_row(&row));
                    refused = new.and_then(|new| check_level(point, [&new])).err();
                }
                // Rows that a query has found were returned by it.
                if let (Changing::Plan(_), Some(answer), None) =
                    (&bulk.changing, &mut answer, &refused)
                {
                    let returned = returned_row(bulk.kind, bulk.arity, row.clone(), &bulk.new_rows);
                    let returned = returned.map_err(SqlError::from);
                    refused = returned.and_then(|row| answer.add(&row, diff)).err();
                }
                bytes += row.byte_len() + ROW_BYTES;
                if bytes <= bytes_max {
                    rows.push((row, diff));
                } else {
                    rows = vec![];
                }
            }
            // Report the smallest error, so that it does not depend on the order of the rows.
            Err(new) if error.as_ref().is_none_or(|error| new < *error) => error = Some(new),
            Err(_) => {}
        }
        true
    };
    while block_in_place(|| walk.go_on(&mut see)) {
        cancel.check()?;
    }
    if let Some(error) = error {
        return Err(error.into());
    }
    if bytes <= bytes_max {
        return Ok(Changes::Few(rows));
    }
    drop(walk);
    places.extend(chunk.finish());
    (bulk.count, bulk.places, bulk.answer) = (count, places, answer);
    bulk.bytes = bytes;
    refused.map_or(Ok(Changes::Many(Box::new(bulk))), |refused| {
        Err(refused.into())
    })
}

/// Commits the changes, or adds them to the transaction block.
pub(super) async fn change_many(
    session: &mut Session,
    point: &ReadPoint,
    item: &Item,
    bulk: Bulk,
) -> Result<(), Failure> {
    if session.txn.block != Block::Auto {
        return Ok(block::change_in_block(session, point, item, bulk)?);
    }
    let write = session.txn.writes.entry(bulk.shard.id()).or_default();
    write.truncate = bulk.deletes_all();
    write.bulk = Some(Arc::new(bulk));
    session.txn.schema.insert(item.id, item.version);
    send_transaction(session).await
}

/// Stages large changes in the log, for the commit that follows. The caller makes sure that a
/// cancel does not drop this future, because the staged chunks have to be removed. Instead,
/// `send_piece` checks for cancellation before each chunk.
pub(crate) async fn send_bulks(session: &mut Session, bulks: &[Arc<Bulk>]) -> Result<(), Failure> {
    let mut sent = SentAhead {
        token: staging_token(session).await,
        chunks: 0,
    };
    for bulk in bulks.iter().filter(|bulk| !bulk.deletes_all()) {
        if let Err(failure) = send_ahead(session, bulk, &mut sent).await {
            Box::pin(stage::unstage(session)).await;
            return Err(failure);
        }
    }
    session.txn.sent_ahead = Some(sent);
    Ok(())
}

async fn send_ahead(session: &Session, bulk: &Bulk, sent: &mut SentAhead) -> Result<(), Failure> {
    let places = match bulk.is_all() {
        true => &[][..],
        false => &bulk.places,
    };
    for (first, runs) in places {
        let command = Command::StageDeletes {
            token: sent.token,
            number: sent.chunks,
            shard: bulk.shard.id(),
            at: bulk.ts,
            first: first.clone(),
            runs: runs.clone(),
        };
        send_piece(session, bulk, command, sent).await?;
    }
    let mut chunks = Chunks::of_new_rows(bulk, CHUNK_BYTES);
    while let Some(write) = chunks.next()? {
        let command = Command::Stage {
            token: sent.token,
            number: sent.chunks,
            writes: vec![write],
        };
        send_piece(session, bulk, command, sent).await?;
    }
    Ok(())
}

async fn send_piece(
    session: &Session,
    bulk: &Bulk,
    command: Command,
    sent: &mut SentAhead,
) -> Result<(), Failure> {
    let read = (bulk.shard.id(), bulk.ts);
    match propose_piece(session, read, command, sent).await? {
        None => Ok(()),
        Some((key, state)) => {
            Err(rejection::rejection(&session.context, &session.txn, key, &state).into())
        }
    }
}

/// Sends one chunk. Fails if the statement was cancelled, or if another transaction has changed
/// the table since it was read, because the commit would fail, too. Returns the warning that a
/// key occurs twice.
pub(super) async fn propose_piece(
    session: &Session,
    (id, read_at): (ShardId, Timestamp),
    command: Command,
    sent: &mut SentAhead,
) -> Result<Option<(Outcome, Arc<State>)>, Failure> {
    session.cancel.check()?;
    if session.cancel.is_stopping() {
        return Err(SqlError::shutdown().into());
    }
    sent.chunks += 1;
    let outcomes = session.adapter.env.propose(&command).await?;
    let state = session.adapter.env.storage().view();
    let now = state.shard(id).ok_or(Failure::CatalogMoved)?;
    if now.last_write() > read_at {
        return Err(Failure::Conflict(Lost {
            of: Contended::table(id),
            table: Some(id),
        }));
    }
    match outcomes.into_iter().next() {
        None | Some(Outcome::Committed { .. }) => Ok(None),
        Some(Outcome::Conflict { .. }) => Err(Failure::SnapshotTooOld(SqlError::conflict())),
        Some(warning @ Outcome::UniqueViolation { .. }) => Ok(Some((warning, state))),
        Some(outcome) => {
            Err(rejection::rejection(&session.context, &session.txn, outcome, &state).into())
        }
    }
}

/// Whether the statement scans a table that is larger than the changes that may be held in memory.
/// If foreign keys depend on the changes, they have to be in memory.
fn scans_large_table(dml: &CompiledDml, state: &State) -> bool {
    if dml.links {
        return false;
    }
    let SelectPath::Table {
        shard,
        access: TableAccess::Scan,
        ..
    } = &dml.exec.path
    else {
        return false;
    };
    let shard = state.shard(*shard);
    shard.is_some_and(|shard| shard.bytes() > gathered_bytes_max(dml.kind) as u64)
}

/// Maximum size of changes that are held in memory. For a DELETE this is the size of one log entry:
/// above it, positions take less space in the log than rows.
fn gathered_bytes_max(kind: DmlKind) -> usize {
    match kind {
        DmlKind::Insert | DmlKind::Merge => usize::MAX,
        DmlKind::Update => UPDATED_BYTES_MAX,
        DmlKind::Delete => CHUNK_BYTES,
    }
}
