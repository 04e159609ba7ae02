//! `nextval` and the other functions of sequences, and where those of locks and notifications are
//! called.
//!
//! A plan has no value in the columns that call them, and says how to compute it
//! ([`SequenceCalls`]). Here the values are computed when the rows are there, for one row after
//! another.

mod demand;

use crate::advisory::{advisory_lock, unlock_all};
use crate::notify;
use crate::routine::{CallKind, call_from_plan};
use crate::transaction::durable_locks::locks_held;
use crate::transaction::scratch::empty_txn;
use crate::transaction::{rejection, speculation};
use catalog::grants::Privileges;
use catalog::{Catalog, Item, Sequence, SequencePosition};
use introspection::{sessions, statements};
use plan::memory::Reservation;
use plan::scalar::EvalCtx;
use plan::scalar::sequence_calls::{SequenceAnswers, SequenceCall};
use plan::{Finishing, ScalarExpr};
use planner::statement::{CalledValue, SequenceCalls};
use repr::error::Result;
use repr::{Datum, Diff, GlobalId, Row, RowArena, SqlError, SqlState, SqlType};
use session::Attempt;
use session::adapter::Adapter;
use session::adapter::read_point::ReadPoint;
use session::adapter::sequences::{Drawn, NumbersReply, ReserveError};
use session::context::Context;
use session::numbers::sequence_position;
use session::numbers::{CURRENT, NEXT, SessionNumbers};
use session::rights::check_sequence;
use session::statement::calls::asks_beyond_routines;
use session::statement::params::Params;
use session::transaction::Transaction;
use session::transaction::failure::Failure;
use state::command::CatalogOp;
use state::{Outcome, Txn};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Number of rows completed between yields to other tasks.
const PIECE_ROWS: usize = 1024;

/// The state shared by the sequence calls of all rows of a statement.
pub(super) struct Calls<'a> {
    of: Cow<'a, SequenceCalls>,
    catalog: Arc<Catalog>,
    ctx: EvalCtx,
    answers: Arc<SequenceAnswers>,
    /// Sequences that give exactly one number to each row: those for all rows are taken together.
    by_row: BTreeMap<GlobalId, u64>,
    /// The table that gets the rows.
    written: Option<GlobalId>,
}

/// The value of a column.
enum Value {
    Plain(Datum<'static>),
    Packed(Row),
}

/// Completes the rows of a DML statement, in the order in which PostgreSQL would.
pub async fn written_numbers(
    attempt: &mut Attempt<'_>,
    calls: &SequenceCalls,
    rows: Vec<(Row, Diff)>,
    table: GlobalId,
    params: &Params,
    point: &ReadPoint,
) -> Result<Vec<(Row, Diff)>, Failure> {
    let finishing = Finishing::trivial(rows.first().map_or(0, |(row, _)| row.arity()));
    let rows = finishing.finish_in_order(rows)?;
    let rows = session::statement::output::gather(rows.map(Ok), attempt.cancel, attempt.memory)?;
    let rows = complete_rows(attempt, calls, rows, Some(table), params, point).await?;
    Ok(rows.into_iter().map(|row| (row, 1)).collect())
}

/// Completes the rows of an answer. No commit checks their numbers.
pub(crate) async fn answered_numbers(
    attempt: &mut Attempt<'_>,
    calls: &SequenceCalls,
    rows: Vec<Row>,
    params: &Params,
    point: &ReadPoint,
) -> Result<Vec<Row>, Failure> {
    let is_needed = !calls.sequences().is_empty() || calls.exprs().any(asks_beyond_routines);
    catch_up(attempt, is_needed).await?;
    complete_rows(attempt, calls, rows, None, params, point).await
}

/// Lets this node apply everything that was committed before the statement began. Calls of routines
/// do not need that.
pub(super) async fn catch_up(attempt: &mut Attempt<'_>, is_needed: bool) -> Result<(), Failure> {
    if !is_needed {
        return Ok(());
    }
    // Outside of a block, the statement has just requested its read point.
    let point = attempt.txn.snapshot().read_point();
    let is_new = attempt.txn.status().is_single() && point.is_some_and(ReadPoint::is_confirmed);
    if !is_new && !is_only_node(attempt.adapter) {
        attempt.adapter.read_points().join().await?;
    }
    attempt.running_mut().note_locks_known();
    Ok(())
}

/// Completes the rows of a COPY FROM. It cannot run again, so it must not take numbers that an
/// earlier `setval` has ended.
pub async fn copied_rows(
    attempt: &mut Attempt<'_>,
    calls: &SequenceCalls,
    rows: Vec<Row>,
    table: GlobalId,
    params: &Params,
    point: &ReadPoint,
) -> Result<Vec<Row>, Failure> {
    if !is_only_node(attempt.adapter) {
        attempt.adapter.read_points().join().await?;
    }
    complete_rows(attempt, calls, rows, Some(table), params, point).await
}

/// Whether this is the only member of ENV's group: then nothing happens that it has not applied.
fn is_only_node(adapter: &Adapter) -> bool {
    let status = adapter.env().group().status();
    let status = status.borrow();
    status.voters.len() == 1 && status.members.len() <= 1
}

/// `written`: the table that gets the rows.
async fn complete_rows(
    attempt: &mut Attempt<'_>,
    calls: &SequenceCalls,
    rows: Vec<Row>,
    written: Option<GlobalId>,
    params: &Params,
    point: &ReadPoint,
) -> Result<Vec<Row>, Failure> {
    let calls = Calls {
        written,
        ..prepare_calls(attempt.context, attempt.txn, calls, params, point)
    };
    let plain = calls.of.columns.iter().flat_map(|column| &column.values);
    let plain: BTreeSet<GlobalId> = plain
        .filter_map(|value| match value {
            CalledValue::Next { sequence, .. } => Some(*sequence),
            CalledValue::Expr(_) => None,
        })
        .collect();
    for sequence in plain {
        check_sequence(attempt, sequence, NEXT, &calls.catalog, written)?;
    }
    {
        let view = attempt.adapter.env().storage().view();
        attempt
            .numbers_mut()
            .forget_before(|id| view.sequence(id).map(|value| value.set_at));
    }
    if attempt.adapter.sequences().draws_at_leader() {
        let mut counts = Box::pin(demand::count_numbers(&calls, &rows)).await;
        counts.retain(|id, _| {
            attempt.adapter.sequences().is_ordered(*id)
                && attempt.txn.sequences().position(*id).is_none()
                && !attempt.txn.sequences().is_undecided(*id)
                && check_sequence(attempt, *id, NEXT, &calls.catalog, written).is_ok()
        });
        attempt.numbers_mut().expect(counts);
    }
    let count = rows.len();
    let (mut completed, mut bytes) = (Vec::with_capacity(count), 0);
    let mut reservation: Option<Reservation> = None;
    let mut values = vec![];
    for (i, row) in rows.into_iter().enumerate() {
        if i % PIECE_ROWS == PIECE_ROWS - 1 {
            attempt.memory.hold(&mut reservation, bytes)?;
            attempt.cancel.check()?;
            tokio::task::yield_now().await;
        }
        for column in &calls.of.columns {
            let value = match column.value_for(&row) {
                None => continue,
                Some(CalledValue::Next { sequence, ty }) => {
                    let wanted = calls.by_row.get(sequence).map_or(1, |_| count - i);
                    let next = next_number(attempt, *sequence, wanted, &calls.catalog);
                    Value::Plain(integer(next.await?, ty)?)
                }
                Some(CalledValue::Expr(expr)) => evaluate(attempt, expr, &row, &calls).await?,
            };
            values.push((column.column, value));
        }
        let row = with_values(&row, calls.of.arity, &values);
        values.clear();
        bytes += row.byte_len() + size_of::<Row>();
        completed.push(row);
    }
    if written.is_some() {
        // The sequence may be restarted before the commit, or another node may have set it already.
        attempt.rely_on_numbers();
    }
    Ok(completed)
}

fn prepare_calls<'a>(
    context: &Context,
    txn: &Transaction,
    calls: &'a SequenceCalls,
    params: &Params,
    point: &ReadPoint,
) -> Calls<'a> {
    let mut by_row: BTreeMap<GlobalId, u64> = BTreeMap::new();
    for column in &calls.columns {
        if let (None, [CalledValue::Next { sequence, .. }]) = (column.which, &*column.values) {
            *by_row.entry(*sequence).or_default() += 1;
        }
    }
    by_row.retain(|_, columns| *columns == 1);
    let catalog = Arc::clone(txn.snapshot().view(point).0.catalog());
    let answers = Arc::new(SequenceAnswers::default());
    // Most defaults are nothing but `nextval`.
    let (of, ctx) = match calls.exprs().next() {
        None => (Cow::Borrowed(calls), context.eval.clone()),
        Some(_) => {
            let mut of = calls.clone();
            for expr in of.exprs_mut() {
                expr.bind(params);
                expr.fix_time(point.ts);
            }
            (Cow::Owned(of), context.eval_context(&catalog))
        }
    };
    let ctx = EvalCtx {
        sequences: Some(Arc::clone(&answers)),
        ..ctx
    };
    Calls {
        of,
        catalog,
        ctx,
        answers,
        by_row,
        written: None,
    }
}

/// For expressions that call such functions without being columns of an answer.
pub(super) fn calls_at(context: &Context, txn: &Transaction, point: &ReadPoint) -> Calls<'static> {
    let catalog = Arc::clone(txn.snapshot().view(point).0.catalog());
    let answers = Arc::new(SequenceAnswers::default());
    let ctx = EvalCtx {
        sequences: Some(Arc::clone(&answers)),
        ..context.eval_context(&catalog)
    };
    let none = SequenceCalls {
        arity: 0,
        columns: vec![],
    };
    Calls {
        of: Cow::Owned(none),
        catalog,
        ctx,
        answers,
        by_row: BTreeMap::new(),
        written: None,
    }
}

/// The value of an expression over one row, as a row of one column.
pub(super) async fn evaluate_on_row(
    attempt: &mut Attempt<'_>,
    expr: &ScalarExpr,
    row: &Row,
    calls: &Calls<'_>,
) -> Result<Row, Failure> {
    match evaluate(attempt, expr, row, calls).await? {
        Value::Plain(datum) => Ok(Row::pack_slice(&[datum])),
        Value::Packed(value) => Ok(value),
    }
}

async fn evaluate(
    attempt: &mut Attempt<'_>,
    expr: &ScalarExpr,
    row: &Row,
    calls: &Calls<'_>,
) -> Result<Value, Failure> {
    calls.answers.begin();
    loop {
        let value = calls.answers.evaluate(|| value_of(expr, row, &calls.ctx));
        match value {
            Ok(value) => return Ok(Value::Packed(value?)),
            Err(SequenceCall::Routine(call)) => {
                calls
                    .answers
                    .answer(call_from_plan(attempt, &call, CallKind::ByRow).await?);
            }
            Err(SequenceCall::RandomBytes(count)) => {
                let mut bytes = vec![0; count];
                attempt.adapter.host().rng.fill(&mut bytes);
                calls
                    .answers
                    .answer(Row::pack_slice(&[Datum::Bytes(&bytes)]));
            }
            Err(call) => {
                let answer =
                    run_sequence_call(attempt, call, &calls.catalog, calls.written).await?;
                calls
                    .answers
                    .answer(Row::pack_slice(&[answer.map_or(Datum::Null, Datum::Int64)]));
            }
        }
    }
}

async fn run_sequence_call(
    attempt: &mut Attempt<'_>,
    call: SequenceCall,
    catalog: &Catalog,
    written: Option<GlobalId>,
) -> Result<Option<i64>, Failure> {
    let id = |oid: u32| GlobalId(u64::from(oid));
    let needed = match &call {
        SequenceCall::Next { sequence } => Some((id(*sequence), NEXT, written)),
        SequenceCall::Current { sequence } | SequenceCall::Reached { sequence } => {
            Some((id(*sequence), CURRENT, None))
        }
        SequenceCall::Set { sequence, .. } => Some((id(*sequence), Privileges::UPDATE, None)),
        SequenceCall::Last => attempt
            .numbers()
            .last_sequence()
            .map(|of| (of, CURRENT, None)),
        SequenceCall::Lock(_)
        | SequenceCall::UnlockAll
        | SequenceCall::Notify { .. }
        | SequenceCall::Stop { .. }
        | SequenceCall::ResetStatements
        | SequenceCall::RandomBytes(_)
        | SequenceCall::Routine(_) => None,
    };
    if let Some((sequence, enough, written)) = needed {
        check_sequence(attempt, sequence, enough, catalog, written)?;
    }
    match call {
        SequenceCall::Next { sequence } => {
            Ok(Some(next_number(attempt, id(sequence), 1, catalog).await?))
        }
        SequenceCall::Current { sequence } => {
            find_sequence(catalog, id(sequence))?;
            Ok(Some(attempt.numbers().current(id(sequence), catalog)?))
        }
        SequenceCall::Last => Ok(Some(attempt.numbers().last(catalog)?)),
        SequenceCall::Set {
            sequence,
            value,
            is_called,
        } => {
            let to = SequencePosition {
                last_value: value,
                is_called,
            };
            set_sequence(attempt, id(sequence), to, catalog).await?;
            Ok(Some(value))
        }
        SequenceCall::Reached { sequence } => {
            find_sequence(catalog, id(sequence))?;
            attempt.adapter.sequences().refresh_positions().await;
            let position = sequence_position(attempt.adapter, attempt.txn, id(sequence));
            let position = position.filter(|position| position.is_called);
            Ok(position.map(|position| position.last_value))
        }
        SequenceCall::Lock(call) => Box::pin(advisory_lock(attempt, call)).await,
        SequenceCall::UnlockAll => {
            Box::pin(unlock_all(attempt)).await?;
            Ok(None)
        }
        SequenceCall::Notify { channel, payload } => {
            notify::notify(attempt, channel, payload)?;
            Ok(None)
        }
        SequenceCall::Stop { pid, terminate } => {
            let found = Box::pin(sessions::signal(attempt, pid, terminate)).await?;
            Ok(Some(found.into()))
        }
        SequenceCall::ResetStatements => {
            Box::pin(statements::reset(attempt)).await?;
            Ok(None)
        }
        SequenceCall::RandomBytes(_) | SequenceCall::Routine(_) => {
            Err(SqlError::internal("the call returns no number").into())
        }
    }
}

/// Makes the next attempt draw again where other sessions have drawn later numbers. PostgreSQL,
/// too, evaluates a statement after the transaction that it has waited for.
pub async fn forget_overtaken_numbers(attempt: &mut Attempt<'_>) {
    let adapter = attempt.adapter;
    if attempt.numbers().has_taken() {
        adapter.sequences().refresh_positions().await;
    }
    attempt.numbers_mut().forget_overtaken(|id| {
        let view = adapter.env().storage().view();
        Some(
            adapter
                .sequences()
                .position(id, view.sequence(id)?)
                .last_value,
        )
    });
}

/// The next number of a sequence. If the statement has none left, it takes up to `wanted`.
async fn next_number(
    attempt: &mut Attempt<'_>,
    id: GlobalId,
    wanted: usize,
    catalog: &Catalog,
) -> Result<i64, Failure> {
    if attempt.txn.sequences().position(id).is_some() {
        attempt.txn.status().check_writable("nextval()")?;
        let (item, sequence) = find_sequence(catalog, id)?;
        let next = attempt.txn.sequences_mut().next(id, sequence);
        let number = next.ok_or_else(|| sequence_exhausted(item, sequence))?;
        attempt.numbers_mut().got(id, number);
        note_uncommitted(attempt, id);
        return Ok(number);
    }
    loop {
        if let Some(number) = attempt.numbers_mut().next(id) {
            return Ok(number);
        }
        take_numbers(attempt, id, wanted, catalog).await?;
    }
}

async fn take_numbers(
    attempt: &mut Attempt<'_>,
    id: GlobalId,
    wanted: usize,
    catalog: &Catalog,
) -> Result<(), Failure> {
    attempt.txn.status().check_writable("nextval()")?;
    let (item, sequence) = find_sequence(catalog, id)?;
    check_decided(attempt.txn, id)?;
    let Some(reply) = attempt.adapter.sequences().take(id, wanted as u64) else {
        if speculation::has_deferred_locks(attempt) {
            // The earlier holders of these locks may still draw.
            Box::pin(speculation::take_deferred_locks(attempt)).await?;
        }
        let drawn = draw_at_leader(attempt.adapter, attempt.numbers_mut(), item, sequence);
        return Box::pin(drawn).await;
    };
    match reply {
        NumbersReply::Numbers(numbers) => attempt.numbers_mut().add(id, numbers),
        NumbersReply::Soon(reservation) => match reservation.done().await {
            Ok(reserved) if reserved.count == 0 => {
                return Err(sequence_exhausted(item, sequence).into());
            }
            Ok(_) => {}
            Err(ReserveError::Dropped) => return Err(Failure::CatalogMoved),
            Err(ReserveError::Failed(error)) => return Err(error.into()),
        },
        NumbersReply::Dropped => return Err(Failure::CatalogMoved),
    }
    Ok(())
}

/// Gets numbers of this sequence, and in the same round those of the statement's other sequences.
async fn draw_at_leader(
    adapter: &Adapter,
    numbers: &mut SessionNumbers,
    item: &Item,
    sequence: &Sequence,
) -> Result<(), Failure> {
    let draws = numbers.draws(item.id, |id| adapter.sequences().spare_max(id));
    let results = adapter.sequences().draw(draws.clone()).await?;
    for ((id, _), drawn) in draws.into_iter().zip(results) {
        match drawn {
            Drawn::Numbers(ranges) => ranges.into_iter().for_each(|range| numbers.add(id, range)),
            // The statement fails when it gets to the call of that sequence.
            Drawn::Exhausted | Drawn::Dropped if id != item.id => {}
            Drawn::Exhausted => return Err(sequence_exhausted(item, sequence).into()),
            Drawn::Dropped => return Err(Failure::CatalogMoved),
        }
    }
    Ok(())
}

/// Refuses to use a sequence whose definition this transaction has changed. Others still use the
/// old one.
fn check_decided(txn: &Transaction, id: GlobalId) -> Result<()> {
    if txn.sequences().is_undecided(id) {
        Err(SqlError::unsupported(
            "using a sequence in the transaction that alters it",
            "COMMIT first, or add RESTART to ALTER SEQUENCE.",
        ))
    } else {
        Ok(())
    }
}

/// `setval`. When this returns, no node gives out numbers that were reserved before.
async fn set_sequence(
    attempt: &mut Attempt<'_>,
    id: GlobalId,
    to: SequencePosition,
    catalog: &Catalog,
) -> Result<(), Failure> {
    attempt.txn.status().check_writable("setval()")?;
    let (item, sequence) = find_sequence(catalog, id)?;
    let Sequence { min, max, .. } = *sequence;
    if !(min..=max).contains(&to.last_value) {
        let message = format!(
            "setval: value {} is out of bounds for sequence \"{}\" ({min}..{max})",
            to.last_value, item.name
        );
        return Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message).into());
    }
    if attempt.txn.sequences().position(id).is_some() {
        attempt.txn.sequences_mut().start(id, to);
    } else {
        check_decided(attempt.txn, id)?;
        attempt.calls_mut().note_lasting_effect();
        commit_position(attempt, item, to).await?;
        attempt.numbers_mut().forget_taken(id);
    }
    if to.is_called {
        attempt.numbers_mut().set(id, to.last_value);
        note_uncommitted(attempt, id);
    }
    Ok(())
}

/// A sequence that this transaction has created is forgotten if it is rolled back.
fn note_uncommitted(attempt: &mut Attempt<'_>, id: GlobalId) {
    let before = attempt.txn.snapshot().read_point();
    if before.is_some_and(|point| point.state.catalog().item(id).is_none()) {
        attempt.numbers_mut().mark_uncommitted(id);
    }
}

/// Sets a sequence at once, whatever becomes of the transaction.
async fn commit_position(
    attempt: &mut Attempt<'_>,
    item: &Item,
    to: SequencePosition,
) -> Result<(), Failure> {
    (attempt.adapter.sequences()).overlook_setval(attempt.txn.sequences_mut());
    let txn = Txn {
        token: attempt.next_token(),
        // The numbers that the transaction has got so far are valid until now.
        checks: Vec::from_iter(
            attempt
                .txn
                .sequences_mut()
                .take_check(item.id)
                .into_iter()
                .chain(locks_held(attempt)),
        ),
        catalog_ops: vec![CatalogOp::SetSequence {
            sequence: item.id,
            to: Some(to),
        }],
        ..empty_txn(attempt.context)
    };
    // The log decides the outcome, so the statement cannot be cancelled now.
    let committing = attempt.cancel.commit();
    let outcome = attempt
        .adapter
        .committer()
        .commit(attempt.writing_cluster(), txn)
        .await;
    drop(committing);
    match outcome.map_err(Failure::Final)? {
        Outcome::Committed { ts } => {
            attempt.note_commit(ts);
            Ok(())
        }
        Outcome::CatalogMoved | Outcome::SequenceMoved { .. } => Err(Failure::CatalogMoved),
        other => {
            let state = attempt.adapter.env().storage().view();
            Err(Failure::Rejected(rejection::rejection(
                attempt.context,
                attempt.txn,
                other,
                &state,
            )))
        }
    }
}

fn value_of(expr: &ScalarExpr, row: &Row, ctx: &EvalCtx) -> Result<Row, SqlError> {
    let (arena, columns) = (RowArena::new(), row.unpack());
    plan::guarded(|| {
        let value = expr.eval(ctx, &columns, &arena)?;
        Ok(Row::pack_slice(&[value]))
    })
}

fn with_values(row: &Row, arity: usize, values: &[(usize, Value)]) -> Row {
    let mut columns = row.unpack();
    columns.truncate(arity);
    for (column, value) in values {
        columns[*column] = match value {
            Value::Plain(datum) => *datum,
            Value::Packed(value) => value.column(0),
        };
    }
    Row::pack_slice(&columns)
}

/// A number as a value of an integer type.
fn integer(number: i64, ty: &SqlType) -> Result<Datum<'static>> {
    let out_of_range = |name: &str| {
        SqlError::new(
            SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
            format!("{name} out of range"),
        )
    };
    match ty {
        SqlType::Int16 => i16::try_from(number)
            .map(Datum::Int16)
            .map_err(|_| out_of_range("smallint")),
        SqlType::Int32 => i32::try_from(number)
            .map(Datum::Int32)
            .map_err(|_| out_of_range("integer")),
        _ => Ok(Datum::Int64(number)),
    }
}

/// The sequence with this id.
fn find_sequence(catalog: &Catalog, id: GlobalId) -> Result<(&Item, &Sequence)> {
    let item = catalog.item(id).ok_or_else(|| {
        let message = format!("relation with OID {} does not exist", id.0);
        SqlError::new(SqlState::UNDEFINED_TABLE, message)
    })?;
    let sequence = item.sequence().ok_or_else(|| {
        let message = format!("\"{}\" is not a sequence", item.name);
        SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
    })?;
    Ok((item, sequence))
}

fn sequence_exhausted(item: &Item, sequence: &Sequence) -> SqlError {
    let (what, value) = if sequence.increment > 0 {
        ("maximum", sequence.max)
    } else {
        ("minimum", sequence.min)
    };
    let name = &item.name;
    let message = format!("nextval: reached {what} value of sequence \"{name}\" ({value})");
    SqlError::new(SqlState::SEQUENCE_GENERATOR_LIMIT_EXCEEDED, message)
}
