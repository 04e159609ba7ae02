//! Chooses, for each execution of a query, between its table plan and a plan over matched views.
//!
//! Neither plan is known to be the cheaper one, so each gets a budget in turn:
//!
//! 1. If the views are on this node and complete, their plan may handle [`FIRST_ROWS`] rows.
//! 2. The table plan may handle as many rows as the view plan is expected to, and at least
//!    [`BEFORE_WAITING_ROWS`] if the views are elsewhere or behind. It is skipped if it must read more.
//! 3. The view plan runs. It waits no longer than the table plan is expected to take.
//! 4. After any failure of the view plan, the table plan answers at the same timestamp.
//!
//! A view plan that adds the transaction's own writes to its views has no estimate. It gets the work that
//! the table plan is expected to take.
//!
//! A commit checks the reads of the table plan, whichever has answered. Without a run these are coarse,
//! so the block keeps the query, and [repeats](super::advance) it on the tables if a check fails.

use super::arranged::{ArrangedInputs, PeekContext};
use super::coarse::CoarseQuery;
use super::paths::estimated_paths;
use super::read_set::checks_reads;
use super::spill::SpillScope;
use super::{Budget, bind_reads, finished_rows};
use batch_executor::Answer;
use fault_injection::Bug;
use futures::FutureExt;
use optimizer::matching::MatchedPlan;
use optimizer::optimize::{SelectExec, SelectPath};
use plan::agg::AggregateFunc;
use plan::mir::Id;
use plan::{AggregateExpr, Finishing, Mir};
use repr::Row;
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::statement::compiled::CompiledSelect;
use session::statement::params::Params;
use session::statement::view_plans::{ViewMatching, ViewPlan};
use session::transaction::failure::Failure;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const FIRST_ROWS: u64 = 1_000;
const BEFORE_WAITING_ROWS: u64 = 10_000;
/// With more updates of a table, a transaction computes its views from the tables.
const CHANGED_ROWS_MAX: usize = 10_000;
/// The time that a table plan is expected to take for each row that it reads.
const ROW_TIME: Duration = Duration::from_nanos(200);
/// A view that has not answered in time is skipped for so long,
const SKIPPED_FOR: Duration = Duration::from_secs(1);
/// and at least for this multiple of the wait, so that the waits stay a small share of all time.
const SKIPPED_WAITS: u32 = 10;

/// The operators of a table plan that decide how much of its inputs it reads.
#[derive(Default)]
struct PlanShape {
    has_join: bool,
    /// An operator may need only its first rows.
    may_stop: bool,
    /// An aggregate needs all its rows.
    has_total: bool,
    has_limit: bool,
}

impl PlanShape {
    fn of(select: &CompiledSelect) -> PlanShape {
        let mut shape = PlanShape {
            has_limit: select.limit.is_some() || select.exec.finishing.limit.is_some(),
            ..PlanShape::default()
        };
        let is_extreme =
            |of: &AggregateExpr| matches!(of.func, AggregateFunc::Min(_) | AggregateFunc::Max(_));
        if let SelectPath::Batch { mir, .. } = &select.exec.path {
            mir.visit(&mut |node| match node {
                Mir::Reduce { aggregates, .. } if !aggregates.iter().all(is_extreme) => {
                    shape.has_total = true
                }
                Mir::Reduce { .. } | Mir::TopK { .. } | Mir::Window { .. } => shape.may_stop = true,
                Mir::Join { .. } => shape.has_join = true,
                _ => {}
            });
        }
        shape
    }

    /// A guess for the choice of the plan. A top-k may lie above the aggregates, or below them.
    fn reads_a_whole_input(&self) -> bool {
        self.has_total && !self.has_join || !self.may_stop && !self.has_limit
    }

    /// Whether the plan visits all rows that its conditions select.
    fn visits_all_selected_rows(&self) -> bool {
        !self.has_join && !self.may_stop && !self.has_limit
    }
}

/// Whether the conditions of the table plan can stand for its reads, and add no 40001. Under
/// `read committed`, a failed check only makes the statement run again.
fn are_conditions_enough(attempt: &Attempt<'_>, select: &CompiledSelect, plan: &ViewPlan) -> bool {
    attempt.txn.status().is_read_committed()
        || !plan.matched.changed.is_empty() && PlanShape::of(select).visits_all_selected_rows()
}

/// The best view plan whose guards hold for an execution, and whose reads the transaction can check.
pub fn fitting<'a>(
    attempt: &Attempt<'_>,
    select: &'a CompiledSelect,
    params: &Params,
    point: &ReadPoint,
) -> Option<&'a ViewPlan> {
    select.view_plans.plans.iter().find(|plan| {
        let mut guards = plan.matched.guards.iter();
        params.len() >= select.exec.param_count
            && !attempt.txn.has_own(&plan.shards, point)
            && guards.all(|guard| guard.holds(params, &attempt.context.eval))
            && (!checks_reads(attempt.txn)
                || CoarseQuery::is_possible(attempt.txn, &select.exec)
                || are_conditions_enough(attempt, select, plan))
    })
}

/// The [`fitting`] plan, unless this execution is better off without it.
pub(super) fn usable<'a>(
    attempt: &Attempt<'_>,
    select: &'a CompiledSelect,
    finishing: &Finishing,
    params: &Params,
    point: &ReadPoint,
    budget: &Budget,
) -> Option<&'a ViewPlan> {
    let plan = fitting(attempt, select, params, point)?;
    let now = attempt.adapter.host().clock.now();
    let is_skipped = select.view_plans.matching != ViewMatching::Always
        && plan.usage.iter().any(|view| view.is_skipped(now));
    // The pages of a query without an order must come from one plan.
    let is_later_page = finishing.order_by.is_empty() && finishing.offset > 0;
    // The table plan would compute only the rows that are fetched.
    let is_streamed =
        budget.fetch_rows.is_some() && !plan.matched.is_grouped && plan.matched.changed.is_empty();
    let has_ddl = !attempt.txn.catalog_changes().ops().is_empty();
    (!is_skipped && !is_later_page && !is_streamed && !has_ddl).then_some(plan)
}

/// One execution of a query that has a view plan.
#[derive(Clone, Copy)]
pub(super) struct MatchedQuery<'a> {
    pub select: &'a CompiledSelect,
    pub plan: &'a ViewPlan,
    /// That of the table plan, with the values of LIMIT and OFFSET.
    pub finishing: &'a Finishing,
    pub params: &'a Params,
    pub point: &'a ReadPoint,
    pub budget: &'a Budget,
}

/// The outcome of one run of the view plan.
enum Outcome {
    Answer(Vec<Row>),
    OutOfWork,
    /// The table plan has to answer.
    Abandoned,
    /// The same after an error, which may be the query's own.
    Failed,
    /// The same after a wait of this length.
    TimedOut(Duration),
}

impl<'a> MatchedQuery<'a> {
    pub async fn rows(self, attempt: &mut Attempt<'_>) -> Result<Answer<Vec<Row>>, Failure> {
        let has_failed = match self.within_budgets(attempt).await? {
            Outcome::Answer(rows) => return Ok(Answer::Memory(rows)),
            Outcome::TimedOut(waited) => {
                self.skip_views(attempt, SKIPPED_FOR.max(waited * SKIPPED_WAITS));
                false
            }
            Outcome::Failed => true,
            Outcome::OutOfWork | Outcome::Abandoned => false,
        };
        let rows = self.table_rows(attempt, self.budget).await?;
        // The views are to blame for an error only if the tables do not have it.
        if has_failed {
            self.skip_views(attempt, SKIPPED_FOR);
        }
        Ok(rows)
    }

    fn skip_views(self, attempt: &Attempt<'_>, time: Duration) {
        let until = attempt.adapter.host().clock.now() + time;
        (self.plan.usage.iter()).for_each(|view| view.note_failure(until));
    }

    async fn table_rows(
        self,
        attempt: &mut Attempt<'_>,
        budget: &Budget,
    ) -> Result<Answer<Vec<Row>>, Failure> {
        let MatchedQuery {
            select,
            finishing,
            params,
            point,
            ..
        } = self;
        finished_rows(
            attempt,
            &select.exec,
            finishing,
            params,
            point,
            None,
            budget,
        )
        .await
    }

    /// The first three steps.
    async fn within_budgets(self, attempt: &mut Attempt<'_>) -> Result<Outcome, Failure> {
        let Some(views) = self.views_exec(attempt) else {
            return Ok(Outcome::Abandoned);
        };
        let (mut work_max, mut patience) = (u64::MAX, None);
        if self.select.view_plans.matching != ViewMatching::Always {
            let is_at_hand = self.are_views_at_hand(attempt);
            if is_at_hand {
                match self.on_views(attempt, &views, FIRST_ROWS, None).await? {
                    Outcome::OutOfWork => {}
                    outcome => return Ok(outcome),
                }
            }
            let of_tables = self.estimates(attempt, &self.select.exec).await;
            let has_changes = !self.plan.matched.changed.is_empty();
            let work = match is_at_hand {
                true if has_changes => FIRST_ROWS,
                true => self.estimates(attempt, &views).await.iter().sum(),
                false => BEFORE_WAITING_ROWS,
            };
            let must_read_more = PlanShape::of(self.select).reads_a_whole_input()
                && of_tables.iter().all(|of| *of > work);
            if !must_read_more && let Some(rows) = self.on_tables(attempt, work).await? {
                return Ok(Outcome::Answer(rows));
            }
            let rows = of_tables.iter().sum::<u64>().max(work);
            patience = Some(ROW_TIME * u32::try_from(rows).unwrap_or(u32::MAX));
            work_max = if has_changes { rows } else { u64::MAX };
        }
        self.on_views(attempt, &views, work_max, patience).await
    }

    /// The view plan, with the transaction's changes in the places of the relations that stand for them.
    fn views_exec(self, attempt: &Attempt<'_>) -> Option<Cow<'a, SelectExec>> {
        let MatchedPlan { exec, changed, .. } = &self.plan.matched;
        if changed.is_empty() {
            return Some(Cow::Borrowed(exec));
        }
        let mut parts = BTreeMap::new();
        for (shard, table) in changed {
            let updates = attempt.txn.changes_of(*shard, CHANGED_ROWS_MAX)?;
            let (inserted, mut deleted): (Vec<_>, Vec<_>) =
                updates.into_iter().partition(|(_, diff)| *diff > 0);
            deleted.iter_mut().for_each(|(_, diff)| *diff = -*diff);
            parts.extend([(table.inserted, inserted), (table.deleted, deleted)]);
        }
        let mut exec = exec.clone();
        let SelectPath::Batch { mir, .. } = &mut exec.path else {
            return None;
        };
        Arc::make_mut(mir).visit_mut_post(&mut |node| {
            if let Mir::Get {
                id: Id::Global(id),
                types,
                ..
            } = node
                && let Some(rows) = parts.get(id)
            {
                let (rows, types) = (Ok(rows.clone()), std::mem::take(types));
                *node = Mir::Constant { rows, types };
            }
        });
        Some(Cow::Owned(exec))
    }

    /// Whether the view plan can run on this node without waiting.
    fn are_views_at_hand(self, attempt: &Attempt<'_>) -> bool {
        let (context, catalog) = (PeekContext::of(attempt), self.point.state.catalog());
        let mut arrangements = self.plan.matched.exec.arrangements().into_iter();
        arrangements.all(|of| {
            let is_local = ArrangedInputs::is_local(context, of, catalog, self.point.ts);
            is_local.now_or_never() == Some(true)
        })
    }

    /// The rows that a plan is expected to read of each of its relations.
    async fn estimates(self, attempt: &Attempt<'_>, exec: &SelectExec) -> Vec<u64> {
        let paths = estimated_paths(attempt, exec, self.params, self.point).await;
        let paths = paths.into_iter().flatten();
        paths.map(|path| path.estimate.unwrap_or(0)).collect()
    }

    fn with_work(self, work_rows_max: u64) -> Budget {
        Budget {
            has_clusters: false,
            spill_scope: SpillScope::Operators,
            fetch_rows: None,
            work_rows_max,
            ..self.budget.clone()
        }
    }

    /// The answer of the table plan, unless that fails or needs more work.
    async fn on_tables(
        self,
        attempt: &mut Attempt<'_>,
        work: u64,
    ) -> Result<Option<Vec<Row>>, Failure> {
        let scope = attempt.txn.reads_mut().open_scope();
        let rows = self.table_rows(attempt, &self.with_work(work)).await;
        let rows = rows.and_then(|rows| Ok(rows.in_memory()?));
        let reads = attempt.txn.reads_mut().close_scope(scope);
        match rows {
            Ok(_) => attempt.txn.reads_mut().add(reads),
            Err(_) => attempt.cancel.check()?,
        }
        Ok(rows.ok())
    }

    async fn on_views(
        self,
        attempt: &mut Attempt<'_>,
        exec: &SelectExec,
        work: u64,
        patience: Option<Duration>,
    ) -> Result<Outcome, Failure> {
        let budget = Budget {
            records_reads: false,
            ..self.with_work(work)
        };
        let finishing = Finishing {
            limit: self.finishing.limit,
            offset: self.finishing.offset,
            ..Finishing::clone(&exec.finishing)
        };
        let clock = &attempt.adapter.host().clock;
        let rows = finished_rows(
            attempt,
            exec,
            &finishing,
            self.params,
            self.point,
            None,
            &budget,
        );
        let rows = match patience {
            None => Some(rows.await),
            Some(patience) => tokio::select! {
                biased;
                rows = rows => Some(rows),
                () = clock.sleep(patience) => None,
            },
        };
        let Some(rows) = rows else {
            return Ok(Outcome::TimedOut(patience.unwrap_or_default()));
        };
        match rows.and_then(|rows| Ok(rows.in_memory()?)) {
            Ok(rows) if self.accept(attempt, &rows)? => {
                self.plan.usage.iter().for_each(|view| view.note_answer());
                Ok(Outcome::Answer(rows))
            }
            Ok(_) => Ok(Outcome::Abandoned),
            Err(Failure::Sql(error)) if batch_executor::is_out_of_work(&error) => {
                Ok(Outcome::OutOfWork)
            }
            Err(failure) if Bug::MatchedViewFailsQuery.is_active() => Err(failure),
            Err(_) => {
                attempt.cancel.check()?;
                // A plan with changes fails for a group that it cannot adjust, which is no fault of a view.
                Ok(match self.plan.matched.changed.is_empty() {
                    true => Outcome::Failed,
                    false => Outcome::Abandoned,
                })
            }
        }
    }

    /// Whether the rows of the view plan can be the answer. If so, records the reads of the table plan.
    fn accept(self, attempt: &mut Attempt<'_>, rows: &[Row]) -> Result<bool, Failure> {
        // The next page would come from the table plan, which has another order.
        let exec = &self.select.exec;
        if self.finishing.order_by.is_empty()
            && self.finishing.limit == Some(rows.len() as u64)
            && !matches!(&exec.path, SelectPath::Batch { mir, .. } if mir.keys().contains(&vec![]))
        {
            return Ok(false);
        }
        if !checks_reads(attempt.txn) || Bug::MatchedReadsUnchecked.is_active() {
            return Ok(true);
        }
        if are_conditions_enough(attempt, self.select, self.plan) {
            return bind_reads(attempt, exec, self.params, self.point, None).map(|_| true);
        }
        let Some(query) = CoarseQuery::answered_by_views(attempt.txn, exec, rows, self.point)
        else {
            return Ok(false);
        };
        bind_reads(attempt, exec, self.params, self.point, None)?;
        query.end(
            attempt,
            (self.finishing, self.params),
            Some(rows.iter()),
            self.point,
        );
        Ok(true)
    }
}
