//! Runs a plan on this node, with crate `batch_executor`.
//!
//! To hand the thread's other tasks over takes longer than to read a hundred rows, and whether indexes
//! make a query short shows only when it runs. So a query is first tried with little work, and starts
//! again in `block_in_place` if that is not enough. A plan whose last executions have all needed that skips the try.

use super::arranged::PeekContext;
use super::arranged::{ArrangedInputs, ArrangementError};
use super::index_reads::IndexReads;
use super::relations::{GatewayRelations, ReadingSession};
use super::view::TableView;
use super::{Budget, cursor};
use batch_executor::{Answer, OutputSpec};
use fault_injection::Bug;
use host::Instant;
use optimizer::optimize::{Execution, QueryInputs, RunHistory, SelectExec};
use plan::mir::Id;
use plan::routine::answers::CallResults;
use plan::{Mir, eval};
use repr::error::{ErrorKind, Result};
use repr::{SqlError, SqlState, Timestamp};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::statement::cost::{is_cheap, is_small};
use std::sync::Arc;

/// Rows that a query may read, join or sort without `block_in_place`: about a millisecond of work.
pub(super) const INLINE_ROWS: u64 = 10_000;
/// Larger plans take too long to build.
const INLINE_OPERATORS_MAX: usize = 64;
/// The most times that a query waits for other nodes. Each page and each view of a join takes one.
pub(super) const FETCHES_MAX: usize = 64;

/// A plan with all that it is run with.
#[derive(Clone, Copy)]
pub(super) struct QueryRun<'a> {
    pub exec: &'a SelectExec,
    /// The path of `exec`, with the values of its parameters.
    pub mir: &'a Mir,
    pub inputs: &'a QueryInputs,
    pub view: &'a TableView,
    pub budget: &'a Budget,
    pub demand: OutputSpec<'a>,
    pub visits: Option<&'a IndexReads>,
    /// The results so far of the routines that the plan calls.
    pub results: Option<&'a Arc<CallResults>>,
    /// See [`batch_executor::Limits::work_rows_max`].
    pub work_rows_max: u64,
    /// The query fails at this time, so that its caller can do something urgent and run it again.
    pub stops_at: Option<Instant>,
}

pub(super) enum RunError {
    Here(SqlError),
    /// The query needs more rows or more answers from other nodes than it may fetch.
    Network(SqlError),
    InCluster(ArrangementError),
}

impl QueryRun<'_> {
    pub async fn rows(
        &self,
        attempt: &Attempt<'_>,
        point: &ReadPoint,
        as_of: Option<Timestamp>,
    ) -> Result<Answer, RunError> {
        // The transaction's own writes have a later time, which no arrangement may have reached.
        let (catalog, ts) = (point.state.catalog(), as_of.unwrap_or(point.ts));
        let arranged =
            ArrangedInputs::open(PeekContext::of(attempt), self.inputs, catalog, ts).await;
        let mut arranged = arranged.map_err(RunError::InCluster)?;
        let (mut is_inline, mut _lease) = (self.may_be_short(), None);
        if let Some(rows) = cursor::open(self, attempt, &mut arranged, &mut is_inline) {
            return Ok(rows);
        }
        for _ in 0..FETCHES_MAX {
            let rows = self.attempt(attempt, &arranged, &mut is_inline);
            if rows.is_ok() && !Bug::UnreadViewHidesError.is_active() {
                arranged.ask_unread(self.inputs, self.mir);
            }
            if !arranged.has_pending() {
                return rows.map_err(RunError::Here);
            }
            // Several fetches may take longer than history is kept for a single statement.
            _lease = Some(attempt.adapter.leases().subscribe(ts));
            let fetched = arranged.fetch(PeekContext::of(attempt), catalog, ts).await;
            fetched.map_err(|failure| match failure.error.kind() {
                ErrorKind::LimitExceeded => RunError::Network(failure.error),
                _ => RunError::InCluster(failure),
            })?;
            if let Ok(rows) = rows {
                return Ok(rows);
            }
        }
        Err(RunError::Network(SqlError::new(
            SqlState::CONFIGURATION_LIMIT_EXCEEDED,
            format!("the query needs more than {FETCHES_MAX} rounds of reads from other nodes"),
        )))
    }

    pub fn has_to_stop(&self, attempt: &Attempt<'_>) -> bool {
        (self.stops_at).is_some_and(|at| attempt.adapter.host().clock.now() >= at)
    }

    /// Whether the time of the plan follows from the rows that it handles.
    fn may_be_short(&self) -> bool {
        let (mut operators, mut is_bounded) = (0, self.budget.recorder.is_none());
        self.mir.visit(&mut |node| {
            operators += 1;
            planner::mir::visit_scalars(node, &mut |scalar| is_bounded &= is_cheap(scalar));
            is_bounded &= match node {
                Mir::Get {
                    id: Id::Global(id), ..
                } => !id.is_system(),
                Mir::Constant { rows, .. } => rows.as_ref().is_ok_and(|rows| rows.len() <= 1),
                Mir::FlatMap { .. } | Mir::Recursive { .. } | Mir::Window { .. } => false,
                Mir::Get { .. }
                | Mir::Let { .. }
                | Mir::Project { .. }
                | Mir::Map { .. }
                | Mir::Filter { .. }
                | Mir::Join { .. }
                | Mir::Reduce { .. }
                | Mir::TopK { .. }
                | Mir::Negate { .. }
                | Mir::Threshold { .. }
                | Mir::Union { .. }
                | Mir::ArrangeBy { .. }
                | Mir::Barrier { .. } => true,
            };
        });
        is_bounded && operators <= INLINE_OPERATORS_MAX
    }

    /// Runs the plan with the answers of other nodes that there are so far.
    pub fn attempt(
        &self,
        attempt: &Attempt<'_>,
        arranged: &ArrangedInputs,
        is_inline: &mut bool,
    ) -> Result<Answer> {
        // `block_in_place` costs more than most INSERTs.
        if is_small(self.mir) {
            return self.evaluate(attempt, arranged, false);
        }
        let history = (self.work_rows_max > INLINE_ROWS).then_some(&self.exec.history);
        *is_inline = *is_inline && !history.is_some_and(RunHistory::expects_long_run);
        if *is_inline && attempt.context.execution() != Execution::Interpreter {
            // An inline attempt also gives up if a table would have to be read from disk.
            let may_get_further =
                history.is_some() || self.inputs.values().any(|input| input.stored.is_some());
            let rows = self.evaluate(attempt, arranged, true);
            let is_long = rows.as_ref().is_err_and(batch_executor::is_out_of_work);
            history.inspect(|history| history.note_run(is_long));
            if !(is_long && may_get_further) {
                return rows;
            }
            *is_inline = false;
        }
        host::block_in_place(|| self.evaluate(attempt, arranged, false))
    }

    fn evaluate(
        &self,
        attempt: &Attempt<'_>,
        arranged: &ArrangedInputs,
        is_inline: bool,
    ) -> Result<Answer> {
        let QueryRun { mir, budget, .. } = *self;
        // The functions of the catalog are costly to set up.
        let mut ctx = match self.exec.looks_into_catalog() {
            true => attempt.context.eval_context(self.view.state.catalog()),
            false => attempt.context.eval.clone(),
        };
        ctx.call_results = self.results.cloned();
        let check = || {
            if self.has_to_stop(attempt) {
                return Err(SqlError::conflict());
            }
            attempt.cancel.check()
        };
        let relations = GatewayRelations::new(
            ReadingSession::of(attempt),
            self.view,
            self.inputs,
            arranged,
            budget,
            &check,
        );
        let relations = relations.watched(self.visits, is_inline);
        let (pool, time) = (
            (!is_small(mir)).then_some(attempt.memory),
            Some(self.view.ts),
        );
        if attempt.context.execution() == Execution::Interpreter {
            let limits = eval::Limits {
                rows_max: budget.rows_max,
                bytes_max: budget.bytes_max,
                pool,
                check: &check,
            };
            let env = eval::Env {
                collections: &relations,
                ctx: &ctx,
                limits,
                time,
            };
            return eval::eval_in_order(mir, &env).map(Answer::Memory);
        }
        let spill = pool.and_then(|_| budget.spill(attempt));
        let env = batch_executor::Env {
            relations: &relations,
            ctx: &ctx,
            limits: batch_executor::Limits {
                spill: spill.as_ref(),
                bytes_max: budget.bytes_max,
                pool,
                work_rows_max: if is_inline {
                    INLINE_ROWS.min(self.work_rows_max)
                } else {
                    self.work_rows_max
                },
                check: &check,
            },
            // A task of the runtime must not wait for other threads.
            threads: match is_inline
                || attempt
                    .subject()
                    .is_some_and(|of| of.is_limited_to_one_core())
            {
                true => &batch_executor::Alone,
                false => attempt.adapter.helpers(),
            },
            time,
            paths: attempt.context.settings.path_choice(),
        };
        match &budget.recorder {
            Some(recorder) => recorder.run_once(mir, self.demand, &env, &relations),
            None => batch_executor::run(mir, self.demand, &env),
        }
    }
}
