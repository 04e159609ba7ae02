//! One running call: its loop, its exception handlers, and the ends of its transactions.
//!
//! A block with handlers is a savepoint, which is set when the block first needs the session. When a
//! handler catches an error, all that the block has done is undone first.
//!
//! A conflict that the server reports (40001) is no ordinary error. Code for PostgreSQL does not expect
//! it where PostgreSQL would wait, so `WHEN OTHERS` would turn it into a lost write. Only a handler that
//! names it catches it, and only if the server cannot run the work again. `WHEN OTHERS` does not catch
//! an outage either: in PostgreSQL, that would end the connection.

use crate::prepare::preparer;
use crate::transaction::savepoint::{
    begin_subtransaction, end_subtransaction, roll_back_subtransaction,
};
use crate::transaction::speculation::needs_validation;
use catalog::Catalog;
use plan::memory::Reservation;
use plan::routine::{
    Condition, FIRST_ARGUMENT, Interpreter, Request, Rows, Unwinding, check_depth,
};
use planner::routine::{Routine, TransitionTable, ValueType};
use repr::error::{ErrorKind, Result};
use repr::{Notice, Row, SqlError, SqlState};
use session::Attempt;
use session::limits::statement_limits;
use session::routines::Call;
use session::routines::plans::RoutinePlans;
use session::statement::output::gather;
use session::transaction::failure::Failure;
use session::transaction::savepoint::INTERNAL_SAVEPOINT;
use std::pin::pin;
use std::sync::Arc;

/// A loop looks for a cancel after this number of iterations, and lets other tasks run after the second
/// one. An iteration that needs the session counts like the first number of others.
const ITERATIONS_PER_CHECK: u64 = 64;
const ITERATIONS_PER_YIELD: u64 = 4096;

pub(super) struct Frame {
    pub(super) routine: Arc<Routine>,
    pub(super) plans: RoutinePlans,
    pub(super) interpreter: Interpreter,
    pub(super) types: Vec<Arc<ValueType>>,
    pub(super) tables: Arc<[TransitionTable]>,
    /// The catalog for which expressions are planned. DO needs none for some statements.
    pub(super) catalog: Option<Arc<Catalog>>,
    pub(super) kind: FrameKind,
    /// The numbers of the savepoints of the outer blocks with handlers.
    savepoints: Vec<u64>,
    iterations: u64,
    memory: Option<Reservation>,
    checkpoint: Option<Box<Checkpoint>>,
}

#[derive(Clone, Copy)]
pub(super) struct FrameKind {
    pub is_volatile: bool,
    /// Whether the routine must not end the transaction.
    pub is_atomic: bool,
    pub is_sql: bool,
}

/// The call as it was after its last COMMIT or ROLLBACK. It goes on from there after a conflict.
struct Checkpoint {
    interpreter: Interpreter,
    types: Vec<Arc<ValueType>>,
    commits: u64,
    notices: usize,
    conflicts: u32,
}

impl Frame {
    pub fn new(
        plans: RoutinePlans,
        kind: FrameKind,
        arguments: Vec<Row>,
        tables: Arc<[TransitionTable]>,
    ) -> Frame {
        let routine = Arc::clone(plans.routine());
        let mut interpreter = Interpreter::new(Arc::clone(&routine.program));
        for (variable, value) in (FIRST_ARGUMENT..).zip(arguments) {
            interpreter.set(variable, value);
        }
        Frame {
            types: routine.initial_types(),
            routine,
            plans,
            interpreter,
            tables,
            catalog: None,
            kind,
            savepoints: vec![],
            iterations: 0,
            memory: None,
            checkpoint: None,
        }
    }

    pub fn into_plans(self) -> RoutinePlans {
        self.plans
    }

    /// Returns the routine's result. After an error, the caller has to undo what the call has done.
    pub async fn run(&mut self, attempt: &mut Attempt<'_>) -> Result<Row, Failure> {
        check_depth(attempt.calls().depth())?;
        let _calling = attempt.cancel.call();
        attempt.calls_mut().push(Call {
            program: Arc::clone(&self.routine.program),
            place: None,
            statement: None,
            is_volatile: self.kind.is_volatile,
            is_atomic: self.kind.is_atomic,
            has_handlers: false,
        });
        let attempt = &mut attempt.nested();
        let result = loop {
            let Err(failure) = self.advance(attempt).await else {
                break self.interpreter.result().map_err(Failure::from);
            };
            if let Err(failure) = Box::pin(self.recover(attempt, failure)).await {
                break Err(failure);
            }
        };
        if let Some(first) = self.savepoints.first() {
            attempt
                .txn
                .release(attempt.txn.savepoints().position(*first));
        }
        attempt.calls_mut().pop();
        result
    }

    /// Runs until the routine returns or has an error.
    async fn advance(&mut self, attempt: &mut Attempt<'_>) -> Result<(), Failure> {
        loop {
            self.follow_session(attempt);
            match plan::guarded(|| self.compute(attempt))? {
                Request::Evaluate(expression) => {
                    self.evaluate(attempt, expression as usize).await?
                }
                Request::Operate(operation) => self.operate(attempt, operation as usize).await?,
                Request::Notice(notice) => send(attempt, notice)?,
                Request::Release => self.release_block(attempt)?,
                Request::Iterate => {
                    self.iterations = 0;
                    let pause = async {
                        tokio::task::yield_now().await;
                        Ok(())
                    };
                    statement_limits(attempt).run(pin!(pause)).await?;
                }
                // The last transaction of a procedure may conflict like the others.
                Request::Return if attempt.calls().depth() == 1 && self.can_resume(attempt) => {
                    return Ok(attempt
                        .calls()
                        .runner()?
                        .end_transaction(attempt, true, false)
                        .await?);
                }
                Request::Return => return Ok(()),
            }
            self.iterations += ITERATIONS_PER_CHECK;
            self.check_limits(attempt)?;
        }
    }

    /// Runs instructions for as long as they need nothing but plans that are known.
    fn compute(&mut self, attempt: &Attempt<'_>) -> Result<Request> {
        loop {
            match self.interpreter.resume()? {
                Request::Evaluate(number) => {
                    let planned = self.plans.expression(number as usize, &self.types);
                    let Some(planned) = planned.filter(|planned| planned.is_plain()) else {
                        return Ok(Request::Evaluate(number));
                    };
                    let ctx = &attempt.context.eval;
                    let value = match &planned.formula {
                        Some(formula) => self.interpreter.calculate(formula, ctx)?,
                        None => self.interpreter.evaluate(&planned.plan.value, ctx)?,
                    };
                    if let Some((variable, ty)) = &planned.plan.retypes {
                        self.types[*variable as usize] = Arc::clone(ty);
                    }
                    let is_large = value.heap_bytes() > 0;
                    self.interpreter.give(value);
                    if is_large {
                        attempt
                            .memory
                            .hold(&mut self.memory, self.interpreter.bytes())?;
                    }
                }
                Request::Iterate if self.iterations < ITERATIONS_PER_YIELD => {
                    self.iterations += 1;
                    if self.iterations.is_multiple_of(ITERATIONS_PER_CHECK) {
                        self.check_limits(attempt)?;
                    }
                }
                request => return Ok(request),
            }
        }
    }

    fn check_limits(&mut self, attempt: &Attempt<'_>) -> Result<()> {
        attempt
            .memory
            .hold(&mut self.memory, self.interpreter.bytes())?;
        attempt.cancel.check()
    }

    /// A statement may have changed the catalog or the settings.
    pub(super) fn follow_session(&mut self, attempt: &mut Attempt<'_>) {
        if let Some(point) = attempt.txn.snapshot().read_point() {
            self.catalog = Some(Arc::clone(attempt.txn.snapshot().view(point).0.catalog()));
        }
        if let Some(catalog) = &self.catalog {
            self.plans.follow(catalog, attempt.context.hash);
        }
        attempt.context.eval.format = preparer(attempt).input_format();
    }

    /// Called before a statement or a call. `statement` is its text.
    pub(super) fn begin_effect(
        &mut self,
        attempt: &mut Attempt<'_>,
        statement: Option<&Arc<str>>,
    ) -> Result<()> {
        let tries = self.interpreter.open_tries();
        while self.savepoints.len() < tries {
            self.savepoints
                .push(begin_subtransaction(attempt, INTERNAL_SAVEPOINT)?);
        }
        self.show_place(attempt, statement);
        Ok(())
    }

    /// Tells the session where the call stands.
    pub(super) fn show_place(&self, attempt: &mut Attempt<'_>, statement: Option<&Arc<str>>) {
        if let Some(call) = attempt.calls_mut().innermost() {
            call.place = Some(self.interpreter.place());
            call.statement = statement.filter(|_| !self.kind.is_sql).cloned();
            call.has_handlers = self.interpreter.open_tries() > 0;
        }
    }

    fn release_block(&mut self, attempt: &mut Attempt<'_>) -> Result<()> {
        let tries = self.interpreter.open_tries();
        let Some(&savepoint) = self.savepoints.get(tries) else {
            return Ok(());
        };
        self.savepoints.truncate(tries);
        end_subtransaction(attempt, attempt.txn.savepoints().position(savepoint))
    }

    /// Lets the call go on after a failure, in a handler or from its last commit.
    async fn recover(
        &mut self,
        attempt: &mut Attempt<'_>,
        failure: Failure,
    ) -> Result<(), Failure> {
        if matches!(failure, Failure::Locking(_)) {
            return Err(failure);
        }
        let error = failure.into_error();
        if error.is_conflict() && self.can_resume(attempt) {
            return Ok(self.resume(attempt, error).await?);
        }
        // The conflict may also be due to an assumption that is not validated yet.
        let runs_again = attempt.may_restart() || needs_validation(attempt);
        let is_cancel = error.sqlstate == SqlState::QUERY_CANCELED;
        // A handler would get a new timeout, which a user with a JWT must not raise.
        let has_fixed_timeout =
            attempt.context.is_of_server() || attempt.context.settings.has_claims();
        let may_catch = |error: &SqlError, condition| match condition {
            Condition::Others if fault_injection::Bug::HandlersCatchConflicts.is_active() => true,
            _ if is_cancel && has_fixed_timeout => false,
            _ if error.fatal || error.is_conflict() && runs_again => false,
            Condition::Others => !error.is_conflict() && !is_outage(error),
            Condition::Sqlstate(_) => true,
        };
        if let Unwinding::Uncaught(error) = self.interpreter.fail(error, may_catch) {
            return Err(error.into());
        }
        if is_cancel {
            attempt.cancel.resume();
        }
        if let Some(savepoint) = self.savepoints.get(self.interpreter.open_tries()) {
            roll_back_subtransaction(attempt, attempt.txn.savepoints().position(*savepoint))?;
        }
        self.iterations += ITERATIONS_PER_CHECK;
        Ok(self.release_block(attempt)?)
    }

    /// COMMIT or ROLLBACK.
    pub(super) async fn end_transaction(
        &mut self,
        attempt: &mut Attempt<'_>,
        commits: bool,
        chain: bool,
    ) -> Result<()> {
        self.show_place(attempt, None);
        let refusal = match (
            attempt.calls().may_commit(),
            attempt.calls().has_handlers(),
            commits,
        ) {
            (false, _, _) => Some("invalid transaction termination"),
            (true, true, true) => Some("cannot commit while a subtransaction is active"),
            (true, true, false) => Some("cannot roll back while a subtransaction is active"),
            (true, false, _) => None,
        };
        if let Some(message) = refusal {
            return Err(SqlError::new(
                SqlState::INVALID_TRANSACTION_TERMINATION,
                message,
            ));
        }
        attempt
            .calls()
            .runner()?
            .end_transaction(attempt, commits, chain)
            .await?;
        self.checkpoint = Some(Box::new(Checkpoint {
            interpreter: copy(&mut self.interpreter, attempt)?,
            types: self.types.clone(),
            commits: attempt.calls().commits(),
            notices: attempt.messages.notice_count(),
            conflicts: 0,
        }));
        // A restart would lose the modes that the transaction has inherited.
        attempt.allow_restart(!chain);
        Ok(())
    }

    fn can_resume(&self, attempt: &Attempt<'_>) -> bool {
        let is_last = |checkpoint: &Checkpoint| checkpoint.commits == attempt.calls().commits();
        self.checkpoint.as_deref().is_some_and(is_last) && attempt.may_restart()
    }

    async fn resume(&mut self, attempt: &mut Attempt<'_>, conflict: SqlError) -> Result<()> {
        let Some(checkpoint) = &mut self.checkpoint else {
            return Err(conflict);
        };
        self.savepoints.clear();
        attempt
            .calls()
            .runner()?
            .restart(attempt, conflict, checkpoint.conflicts)
            .await?;
        checkpoint.conflicts += 1;
        attempt.messages.forget_notices(checkpoint.notices);
        self.interpreter = copy(&mut checkpoint.interpreter, attempt)?;
        self.types.clone_from(&checkpoint.types);
        Ok(())
    }
}

fn copy(interpreter: &mut Interpreter, attempt: &Attempt<'_>) -> Result<Interpreter> {
    interpreter.copy(|rows: &mut Rows| gather(rows, attempt.cancel, attempt.memory))
}

fn send(attempt: &mut Attempt<'_>, notice: Notice) -> Result<()> {
    let texts = [&notice.detail, &notice.hint].into_iter().flatten();
    let bytes = size_of::<Notice>() + notice.message.len() + texts.map(String::len).sum::<usize>();
    let memory = attempt.kept().charge(bytes)?;
    attempt.messages.hold_until_sent(memory);
    attempt.messages.notice(notice);
    Ok(())
}

fn is_outage(error: &SqlError) -> bool {
    matches!(
        error.kind(),
        ErrorKind::Unreachable | ErrorKind::ShuttingDown | ErrorKind::UnknownOutcome
    )
}
