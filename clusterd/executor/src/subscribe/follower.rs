//! Computes the changes of one query from the streams of its inputs.
//!
//! A follower knows the [key ranges](batch_executor::KeyRange) on which its result depends.
//! After a hit it takes a *step*, by one of these methods:
//!
//! ```text
//! delta      run the query over the changed rows of one input, and watch the ranges of that run, too
//! refresh    run it before and after the changes, subtract, and watch only the new ranges
//! dataflow   pass on the changes of a dataflow that computes the query
//! ```
//!
//! A delta is right if the query is linear in that input and no other input was hit, because then
//! Q(A + a, B) = Q(A, B) + Q(a, B). A query that compares the time is also hit when
//! that [passes a bound](batch_executor::TimeWindow).
//!
//! A refresh that has read many rows for a small result *keeps* that result, and so spares the next one its
//! first run. A [summary](super::summary) is adjusted by a delta instead, and kept. So only its first change
//! needs a run, which gives the rows before that change.
//!
//! A follower whose refreshes become costly changes to a dataflow. If its role may have none, it is *paced*:
//! it goes on with larger refreshes, and rests after each.

use super::definition::{Definition, Interval};
use super::shared_plan::{SharedPlan, is_get};
use super::small_delta::{self, DeltaInputs, SharedRows};
use super::subscriber::Subscriber;
use super::summary::Summary;
use crate::blocking::block_in_place_if;
use crate::query::missing_index::missing_index;
use crate::query::recorded::{RecordedQuery, RecordedRows, WorkLimit};
use crate::query::view::TableView;
use batch_executor::{KeyRange, ReadSet, filtered_ranges, is_out_of_work, out_of_work};
use fault_injection::Bug;
use host::{BoxFuture, Instant, within};
use optimizer::optimize::{QueryInputs, bind_mir};
use plan::Mir;
use plan::memory::Reservation;
use repr::{Diff, GlobalId, Row, SqlError, SqlState, SqlType, Timestamp};
use session::adapter::subscriptions::{Digest, SharedStep, Step, Stream, Watch, digest};
use session::statement::output::RESULT_BYTES_MAX;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// A dataflow takes over if one run of a refresh handles more rows, or the refreshes of a second.
const REFRESH_ROWS_MAX: u64 = 10_000;
const REFRESH_ROWS_PER_SECOND_MAX: u64 = 100_000;
/// The same limits for a paced follower, which fails beyond them.
const PACED_ROWS_MAX: u64 = 250_000;
const PACED_ROWS_PER_SECOND_MAX: u64 = 500_000;
/// An equal follower that takes longer for a step may be waiting for the turn of its subject.
const SHARED_STEP_WITHIN: Duration = Duration::from_secs(1);
/// A delta may handle so many further rows for each change.
const DELTA_ROWS_PER_CHANGE: u64 = 16;
/// Deltas only add ranges. After so many, a refresh drops those that are no longer needed.
const ADDED_RANGES_MAX: usize = 256;
/// A result is kept if it has at most this size, and its run has read so many times its rows.
const KEPT_BYTES_MAX: usize = 4096;
const KEPT_READ_FACTOR_MIN: u64 = 3;
/// A new stream begins at most so long ago, because all later subscribers wait for it to catch up.
pub(super) const STREAM_AGE_MAX_US: u64 = 3_000_000;
/// More rows are sorted in `block_in_place`.
pub(super) const INLINE_SORT_ROWS: usize = 10_000;

pub(super) type Rows = Vec<(Row, Diff)>;

/// Why a follower cannot go on.
#[derive(Debug)]
pub enum Interruption {
    /// The catalog has changed, so the query has to be planned again.
    Outdated,
    /// Changes or old rows cannot be read. Another method, or a new start, may succeed.
    Unavailable(SqlError),
    /// An error of the query itself, or a limit of its role.
    Failed(SqlError),
}

impl From<SqlError> for Interruption {
    fn from(error: SqlError) -> Interruption {
        let is_timeout = error.sqlstate == SqlState::QUERY_CANCELED;
        if is_timeout || error.may_be_of_a_row() && !error.kind().is_not_there() {
            Interruption::Failed(error)
        } else {
            Interruption::Unavailable(error)
        }
    }
}

fn lagged() -> Interruption {
    Interruption::Unavailable(SqlError::compacted(
        "the subscription has fallen behind its streams",
    ))
}

/// Whether the changes of several timestamps may be added up.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Timestamps {
    Each,
    Merged,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Method {
    Runs,
    /// The next refresh should wait until this time.
    Paced(Option<Instant>),
    Dataflow,
}

pub(super) struct Follower {
    subscriber: Arc<Subscriber>,
    plan: Arc<SharedPlan>,
    params: Vec<(Row, SqlType)>,
    /// One for each input of the plan, or one for the dataflow.
    watches: Vec<Watch>,
    method: Method,
    /// See [`Step::valid_until`].
    valid_until: Option<Timestamp>,
    /// See [`Step::kept`].
    kept: Option<SharedRows>,
    /// The changes before this time have been returned.
    upper: Timestamp,
    shared: Arc<SharedStep>,
    added_ranges: usize,
    /// Before this time, the plan may run although it is outdated.
    switch: Timestamp,
    /// A second, and the rows that refreshes have read in it.
    refreshed: (u64, u64),
    /// Valid while all steps are this follower's own deltas of one input.
    partners: Option<Box<PartnerRows>>,
}

/// The rows that the changes of an input are joined with. See [`small_delta`].
struct PartnerRows {
    input: usize,
    /// `None` if they are too many, or have an error.
    rows: Option<Vec<SharedRows>>,
}

impl Follower {
    /// A follower at `as_of` that watches nothing yet.
    pub fn new(
        subscriber: &Arc<Subscriber>,
        plan: &Arc<SharedPlan>,
        params: Vec<(Row, SqlType)>,
        as_of: Timestamp,
    ) -> Follower {
        let subscriptions = subscriber.adapter().subscriptions();
        subscriptions.metrics.shared.inc();
        Follower {
            subscriber: Arc::clone(subscriber),
            shared: subscriptions.shared_step(sharing_key(plan, &params)),
            plan: Arc::clone(plan),
            params,
            watches: vec![],
            method: Method::Runs,
            valid_until: None,
            kept: None,
            upper: as_of + 1,
            added_ranges: 0,
            switch: 0,
            refreshed: (0, 0),
            partners: None,
        }
    }

    /// Begins to watch, and returns the current rows, which may have `bytes_max`. With `None` they
    /// are not wanted, and computed only if their ranges are not known otherwise.
    pub async fn start(
        &mut self,
        bytes_max: Option<usize>,
    ) -> Result<(Rows, Option<Reservation>), Interruption> {
        let (plan, as_of) = (Arc::clone(&self.plan), self.upper - 1);
        if as_of < plan.since {
            return Err(lagged());
        }
        // Streams come first, so that they retain the changes during the run.
        let inputs = plan.inputs.iter().filter(|_| plan.needs_dataflow.is_none());
        let streams = inputs
            .map(|input| plan.stream(input, self.subscriber.adapter(), self.stream_time()))
            .collect::<Result<Vec<_>, _>>()?;
        let mir = bind_mir(&plan.mir, &self.params);
        let needs_refreshes = plan.needs_refreshes();
        let first = if bytes_max.is_none()
            && (plan.is_row_by_row() || plan.needs_dataflow.is_some())
        {
            let reads = plan
                .inputs
                .iter()
                .map(|input| (input.id, filtered_ranges(&mir, input.id, &plan.ctx)));
            RecordedRows {
                rows: vec![],
                reads: reads.collect(),
                rows_read: 0,
                valid_until: None,
            }
        } else {
            self.subscriber
                .adapter()
                .subscriptions()
                .metrics
                .starts
                .inc();
            // A query that will be refused need not run to its end.
            let is_limited = needs_refreshes && self.subscriber.dataflow_permit().is_err();
            let work = if is_limited {
                WorkLimit::Rows(PACED_ROWS_MAX)
            } else {
                WorkLimit::Linear
            };
            match self.run(&mir, &plan.indexes, as_of, work, bytes_max).await {
                Err(Interruption::Unavailable(error)) if is_limited && is_out_of_work(&error) => {
                    return Err(self.too_costly());
                }
                first => first?,
            }
        };
        if plan.needs_dataflow.is_some() {
            self.use_dataflow()?;
        } else if needs_refreshes && first.rows_read > REFRESH_ROWS_MAX {
            self.leave_cheap_runs()?;
        }
        if self.method != Method::Dataflow {
            self.valid_until = first.valid_until;
            let watch = |(stream, ranges)| {
                Watch::new(
                    stream,
                    ranges,
                    self.upper,
                    Arc::clone(&self.subscriber.wake),
                )
            };
            self.watches = streams
                .into_iter()
                .zip(self.by_input(first.reads))
                .map(watch)
                .collect();
        }
        // A stream has the error of its view, even if the query reads none of the rows.
        self.reach(as_of).await?;
        self.consolidated(if bytes_max.is_some() {
            first.rows
        } else {
            vec![]
        })
    }

    pub fn plan(&self) -> &Arc<SharedPlan> {
        &self.plan
    }

    pub fn upper(&self) -> Timestamp {
        self.upper
    }

    pub fn first_hit(&self) -> Option<Timestamp> {
        self.watches
            .iter()
            .filter_map(Watch::first_hit)
            .chain(self.valid_until)
            .min()
    }

    /// The time before which a paced follower should take no step, if it has a hit.
    pub fn rests_until(&self) -> Option<Instant> {
        match self.method {
            Method::Paced(until) => until.filter(|_| self.first_hit().is_some()),
            Method::Runs | Method::Dataflow => None,
        }
    }

    /// A follower from the same time on, by [`SharedPlan::around_error`]. It has not started.
    pub async fn around_error(&self, error: &SqlError) -> Option<Follower> {
        let plan = self
            .plan
            .around_error(&self.subscriber, error, false)
            .await?;
        Some(Follower::new(
            &self.subscriber,
            &plan,
            self.params.clone(),
            self.upper - 1,
        ))
    }

    /// The rows that the steps so far add up to, if they are cheap to compute.
    pub async fn cheap_rows(&self) -> Result<Rows, Interruption> {
        let (mir, work) = (
            bind_mir(&self.plan.mir, &self.params),
            WorkLimit::Rows(PACED_ROWS_MAX),
        );
        Ok(self
            .run(&mir, &self.plan.indexes, self.upper - 1, work, None)
            .await?
            .rows)
    }

    /// Lets the follower go on up to the switch of a view that it reads, which has the old rows until then.
    pub fn outlast_plan_until(&mut self, switch: Timestamp) {
        self.switch = switch;
    }

    /// Waits until this node and all streams have the changes through `time`. Returns the time
    /// before which they have all changes. Cancel-safe.
    pub async fn reach(&self, time: Timestamp) -> Result<Timestamp, Interruption> {
        let mut upper = Timestamp::MAX;
        for watch in &self.watches {
            upper = upper.min(watch.stream().reach(time).await?);
        }
        let storage = self.subscriber.adapter().env().storage();
        loop {
            let (last_ts, applied) = {
                let state = storage.view();
                (state.last_ts(), state.applied())
            };
            if last_ts >= time {
                return Ok(upper.min(last_ts + 1));
            }
            storage.wait_applied(applied + 1).await;
        }
    }

    /// The next changes before `until`, which [`Follower::reach`] must have returned. `None`: there
    /// are no more. The caller checks that the plan is current.
    pub async fn step(
        &mut self,
        until: Timestamp,
        timestamps: Timestamps,
    ) -> Result<Option<Arc<Step>>, Interruption> {
        while let Some(first) = self.first_hit().filter(|first| *first < until) {
            self.upper = first;
            let end = if timestamps == Timestamps::Each {
                first + 1
            } else {
                until
            };
            match self.shared_step(first, end, timestamps).await {
                Ok(step) => {
                    (self.upper, self.valid_until) = (step.last + 1, step.valid_until);
                    self.kept.clone_from(&step.kept);
                    for (watch, ranges) in self.watches.iter_mut().zip(&step.ranges) {
                        watch.advance(ranges, self.upper);
                    }
                    return Ok(Some(step));
                }
                Err(Interruption::Unavailable(error))
                    if is_out_of_work(&error) && !self.plan.is_row_by_row() =>
                {
                    self.leave_cheap_runs()?;
                    self.reach(until - 1).await?;
                }
                Err(other) => return Err(other),
            }
        }
        self.upper = self.upper.max(until);
        Ok(None)
    }

    /// The step over the hits before `end`. An equal follower may have computed it already.
    fn shared_step(
        &mut self,
        first: Timestamp,
        end: Timestamp,
        timestamps: Timestamps,
    ) -> BoxFuture<'_, Result<Arc<Step>, Interruption>> {
        Box::pin(async move {
            if self.method == Method::Dataflow || Arc::strong_count(&self.shared) == 1 {
                return self.compute(first, end, timestamps).await.map(Arc::new);
            }
            let turn = Arc::clone(&self.shared).lock_owned();
            let last = match self.subscriber.subject() {
                Some(_) => {
                    within(
                        &*self.subscriber.adapter().host().clock,
                        SHARED_STEP_WITHIN,
                        turn,
                    )
                    .await
                }
                None => Some(turn.await),
            };
            let Some(mut last) = last else {
                return self.compute(first, end, timestamps).await.map(Arc::new);
            };
            if let Some(step) = last
                .as_ref()
                .filter(|step| step.first == first && step.last < end)
            {
                self.partners = None;
                return Ok(Arc::clone(step));
            }
            let step = Arc::new(self.compute(first, end, timestamps).await?);
            // A large step would occupy its memory until the next hit.
            *last = step.memory.is_none().then(|| Arc::clone(&step));
            Ok(step)
        })
    }

    async fn compute(
        &mut self,
        first: Timestamp,
        end: Timestamp,
        timestamps: Timestamps,
    ) -> Result<Step, Interruption> {
        if self.valid_until.is_some() {
            return self.refresh(first, end - 1, timestamps).await;
        }
        let Some(hits) = self
            .watches
            .iter()
            .map(|watch| watch.hits(end))
            .collect::<Option<Vec<_>>>()
        else {
            if timestamps == Timestamps::Each || self.method == Method::Dataflow {
                return Err(lagged());
            }
            return self.refresh(first, end - 1, timestamps).await;
        };
        let last = hits
            .iter()
            .filter_map(|of_input| Some(of_input.last()?.0))
            .max()
            .unwrap_or(first);
        let mut changed = hits
            .into_iter()
            .enumerate()
            .filter(|(_, hits)| !hits.is_empty());
        let (input, hits) = changed.next().unwrap_or_default();
        let is_only_input = changed.next().is_none() || Bug::DeltaOverTwoInputs.is_active();
        let rows = hits.into_iter().map(|(_, row, diff)| (row, diff)).collect();
        if self.method == Method::Dataflow {
            return self.finish(
                first,
                last,
                rows,
                vec![Arc::clone(self.watches[0].ranges())],
            );
        }
        if is_only_input && self.added_ranges <= ADDED_RANGES_MAX {
            if self.plan.summary.is_some() {
                if let Some(step) =
                    Box::pin(self.adjust(input, rows, first, last, timestamps)).await
                {
                    return Ok(step);
                }
            } else if let Some(delta) = self.delta(input, rows, last).await? {
                let ranges = self.with_ranges(delta.reads);
                return self.finish(first, last, delta.rows, ranges);
            }
        }
        self.refresh(first, last, timestamps).await
    }

    /// `None` if a refresh is needed, also to report an error.
    async fn adjust(
        &mut self,
        input: usize,
        rows: Rows,
        first: Timestamp,
        last: Timestamp,
        timestamps: Timestamps,
    ) -> Option<Step> {
        let (plan, was_kept) = (Arc::clone(&self.plan), self.kept.is_some());
        let delta = self.delta(input, rows, last).await.ok()??;
        let (changes, _memory) = self.consolidated(delta.rows).ok()?;
        if !was_kept {
            // If the adjustment fails, the refresh takes these rows.
            let old = self.limited_run(first - 1, last, timestamps).await.ok()?;
            self.kept = Some(Arc::new(old.rows));
        }
        let old = self
            .kept
            .clone()
            .filter(|old| bytes_of(old) <= KEPT_BYTES_MAX)?;
        let new = plan.summary.as_ref()?.adjusted(
            &old,
            changes,
            &self.params,
            (&self.subscriber.runner, &plan.ctx),
        )?;
        let metrics = &self.subscriber.adapter().subscriptions().metrics;
        metrics.refreshes.inc_by((!was_kept).into());
        let kept = to_keep(&new);
        let changes = self.difference(old.to_vec(), new, last).await.ok()?;
        let ranges = self.with_ranges(delta.reads);
        Some(Step {
            kept,
            ..self.finish(first, last, changes, ranges).ok()?
        })
    }

    /// The changes of the result between two results of the summary, or else of the query.
    async fn difference(
        &self,
        mut old: Rows,
        mut new: Rows,
        time: Timestamp,
    ) -> Result<Rows, Interruption> {
        if let Some(summary) = &self.plan.summary {
            for rows in [&mut old, &mut new] {
                let rest = with_rows(
                    bind_mir(summary.rest(), &self.params),
                    GlobalId(0),
                    std::mem::take(rows),
                );
                *rows = self
                    .run(
                        &rest,
                        &QueryInputs::default(),
                        time,
                        WorkLimit::Linear,
                        None,
                    )
                    .await?
                    .rows;
            }
        }
        new.extend(old.into_iter().map(|(row, count)| (row, -count)));
        Ok(new)
    }

    /// `None` if a refresh is needed.
    async fn delta(
        &mut self,
        place: usize,
        rows: Rows,
        time: Timestamp,
    ) -> Result<Option<RecordedRows>, Interruption> {
        let plan = Arc::clone(&self.plan);
        let input = &plan.inputs[place];
        let Some(others) = &input.delta else {
            return Ok(None);
        };
        self.subscriber
            .adapter()
            .subscriptions()
            .metrics
            .deltas
            .inc();
        self.partners.take_if(|partners| partners.input != place);
        if let Some(delta) = self.small_delta(place, &rows, time).await {
            return Ok(Some(delta));
        }
        let work = WorkLimit::Rows(REFRESH_ROWS_MAX + DELTA_ROWS_PER_CHANGE * rows.len() as u64);
        let mir = with_rows(bind_mir(plan.delta_plan(), &self.params), input.id, rows);
        match self.run(&mir, others, time, work, None).await {
            // The error may be that of a row which the query's own join order never looks at.
            Err(Interruption::Failed(_)) if !others.is_empty() => Ok(None),
            Err(Interruption::Unavailable(error))
                if is_out_of_work(&error) && self.method != Method::Runs =>
            {
                Ok(None)
            }
            delta => delta.map(Some),
        }
    }

    /// `None` if the whole plan has to run, also to report an error.
    async fn small_delta(
        &mut self,
        input: usize,
        changes: &Rows,
        time: Timestamp,
    ) -> Option<RecordedRows> {
        let plan = self.plan.inputs[input]
            .small_delta
            .as_ref()
            .filter(|_| changes.len() <= small_delta::ROWS_MAX)?;
        let mut reads = ReadSet::new();
        let partners = match self.partners.take() {
            Some(partners) => partners,
            None => Box::new(PartnerRows {
                input,
                rows: Box::pin(self.read_partners(plan.partners(), time, &mut reads)).await,
            }),
        };
        let Some(partner_rows) = &partners.rows else {
            self.partners = Some(partners);
            return None;
        };
        let inputs = DeltaInputs {
            changes: Arc::new(changes.clone()),
            partners: partner_rows,
        };
        // After an error the partners are dropped, because their ranges will not be watched.
        let rows = self
            .subscriber
            .runner
            .interpret(
                &plan.bind(&self.params),
                &inputs,
                &self.plan.ctx,
                small_delta::ROWS_MAX,
            )
            .ok()?;
        self.partners = Some(partners);
        Some(RecordedRows {
            rows,
            reads,
            rows_read: 0,
            valid_until: None,
        })
    }

    async fn read_partners(
        &self,
        plans: &[Arc<Mir>],
        time: Timestamp,
        reads: &mut ReadSet,
    ) -> Option<Vec<SharedRows>> {
        let (mut partners, rows_max) = (
            Vec::with_capacity(plans.len()),
            small_delta::ROWS_MAX as u64,
        );
        for plan in plans {
            let mut run = self
                .run(
                    &bind_mir(plan, &self.params),
                    &self.plan.indexes,
                    time,
                    WorkLimit::Rows(rows_max),
                    None,
                )
                .await
                .ok()?;
            if run.rows_read > rows_max || bytes_of(&run.rows) > small_delta::PARTNER_BYTES_MAX {
                return None;
            }
            for (id, ranges) in run.reads {
                reads.entry(id).or_default().extend(ranges);
            }
            run.rows.shrink_to_fit();
            partners.push(Arc::new(run.rows));
        }
        Some(partners)
    }

    async fn refresh(
        &mut self,
        first: Timestamp,
        last: Timestamp,
        timestamps: Timestamps,
    ) -> Result<Step, Interruption> {
        self.partners = None;
        self.subscriber
            .adapter()
            .subscriptions()
            .metrics
            .refreshes
            .inc();
        let new = self.limited_run(last, last, timestamps).await?;
        let old = match &self.kept {
            Some(kept) => kept.to_vec(),
            None => self.limited_run(first - 1, last, timestamps).await?.rows,
        };
        self.added_ranges = 0;
        let was_costly = new.rows_read > KEPT_READ_FACTOR_MIN * new.rows.len() as u64;
        let kept = was_costly.then(|| to_keep(&new.rows)).flatten();
        let changes = self.difference(old, new.rows, last).await?;
        Ok(Step {
            valid_until: new.valid_until,
            kept,
            ..self.finish(first, last, changes, self.by_input(new.reads))?
        })
    }

    /// Runs the summary, or else the query, at a time, within the limits of a step that ends at `last`.
    async fn limited_run(
        &mut self,
        time: Timestamp,
        last: Timestamp,
        timestamps: Timestamps,
    ) -> Result<RecordedRows, Interruption> {
        let second = last / 1_000_000;
        let rows_read = if self.refreshed.0 == second {
            self.refreshed.1
        } else {
            0
        };
        let (rows_max, per_second_max) = match (self.method, timestamps) {
            // Its rests keep it within the rate.
            (Method::Paced(_), Timestamps::Merged) => (PACED_ROWS_MAX, u64::MAX),
            (Method::Paced(_), Timestamps::Each) => (PACED_ROWS_MAX, PACED_ROWS_PER_SECOND_MAX),
            (Method::Runs | Method::Dataflow, _) => (REFRESH_ROWS_MAX, REFRESH_ROWS_PER_SECOND_MAX),
        };
        if rows_read > per_second_max {
            return Err(Interruption::Unavailable(out_of_work()));
        }
        let mir = self
            .plan
            .summary
            .as_ref()
            .map_or(&self.plan.mir, Summary::plan);
        let (mir, work) = (bind_mir(mir, &self.params), WorkLimit::Rows(rows_max));
        let run = self.run(&mir, &self.plan.indexes, time, work, None).await?;
        self.refreshed = (second, rows_read + run.rows_read);
        if let Method::Paced(until) = &mut self.method {
            let rest = Duration::from_micros(run.rows_read * 1_000_000 / PACED_ROWS_PER_SECOND_MAX);
            let now = self.subscriber.adapter().host().clock.now();
            *until = Some(until.map_or(now, |until| until.max(now)) + rest);
        }
        Ok(run)
    }

    /// Changes to the next method for costly refreshes.
    fn leave_cheap_runs(&mut self) -> Result<(), Interruption> {
        if self.method != Method::Runs {
            return Err(self.too_costly());
        }
        match self.use_dataflow() {
            Err(Interruption::Failed(error))
                if error.sqlstate == SqlState::CONFIGURATION_LIMIT_EXCEEDED =>
            {
                self.method = Method::Paced(None)
            }
            outcome => outcome?,
        }
        Ok(())
    }

    fn too_costly(&self) -> Interruption {
        let (plan, state) = (&self.plan, self.subscriber.adapter().env().storage().view());
        let hint = match missing_index(&bind_mir(&plan.mir, &self.params), &plan.indexes, &plan.ctx, &state) {
            Some(statement) if self.subscriber.subject().is_some_and(|user| user.only_calls_functions()) => {
tracing::warn!(index = statement, "a subscription to a function has ended, because it lacks an index");
"The node's log names the index that it lacks.".to_owned()
}
Some(statement) => format!("Add the index that it lacks: {statement}."),
            None => "Add a condition or a LIMIT that an index serves, or subscribe to a materialized view.".to_owned(),
        };
        let detail = format!(
            "Without a dataflow, it may read {PACED_ROWS_MAX} rows for one change, and {PACED_ROWS_PER_SECOND_MAX} in a second."
        );
        let error = SqlError::new(
            SqlState::CONFIGURATION_LIMIT_EXCEEDED,
            "the subscription reads too many rows",
        );
        Interruption::Failed(error.with_detail(detail).with_hint(hint))
    }

    /// Follows a dataflow of the query from now on. Equal followers share it.
    fn use_dataflow(&mut self) -> Result<(), Interruption> {
        let (subscriber, definition) = (&self.subscriber, &self.plan.definition);
        let state = subscriber.adapter().env().storage().view();
        if !self.plan.is_current(state.catalog()) {
            return Err(Interruption::Outdated);
        }
        let stream = Stream::open(
            subscriber.adapter(),
            sharing_key(&self.plan, &self.params),
            || {
                let (permit, as_of) = (subscriber.dataflow_permit()?, self.upper - 1);
                let bound = Definition {
                    query: bind_mir(&definition.query, &self.params),
                    ..definition.clone()
                };
                let skipped = if as_of < state.last_ts() {
                    state.indexes_without(as_of)
                } else {
                    BTreeSet::new()
                };
                Ok((
                    subscriber.plan(|| {
                        bound.stage(subscriber.adapter(), Interval::after(as_of), skipped)
                    })?,
                    Some(permit),
                ))
            },
        );
        self.watches = vec![Watch::new(
            stream.map_err(Interruption::Failed)?,
            [KeyRange::all()].into(),
            self.upper,
            Arc::clone(&subscriber.wake),
        )];
        (self.method, self.valid_until) = (Method::Dataflow, None);
        Ok(())
    }

    async fn run(
        &self,
        mir: &Mir,
        inputs: &QueryInputs,
        ts: Timestamp,
        work: WorkLimit,
        bytes_max: Option<usize>,
    ) -> Result<RecordedRows, Interruption> {
        let view = &TableView {
            state: self.subscriber.adapter().env().storage().view(),
            ts,
            check_since: true,
        };
        let catalog = match ts < self.switch {
            true => &self.plan.definition.catalog,
            false if inputs.is_empty() || self.plan.is_current(view.state.catalog()) => {
                view.state.catalog()
            }
            false => return Err(Interruption::Outdated),
        };
        let bytes_max = bytes_max.unwrap_or(RESULT_BYTES_MAX as usize);
        Ok(self
            .subscriber
            .runner
            .run(RecordedQuery {
                mir,
                inputs,
                view,
                catalog,
                ctx: &self.plan.ctx,
                work,
                bytes_max,
            })
            .await?)
    }

    fn stream_time(&self) -> Timestamp {
        let now = self.subscriber.adapter().env().storage().view().last_ts();
        if self.upper + STREAM_AGE_MAX_US > now {
            self.upper - 1
        } else {
            now
        }
    }

    fn by_input(&self, mut reads: ReadSet) -> Vec<Arc<[KeyRange]>> {
        self.plan
            .inputs
            .iter()
            .map(|input| reads.remove(&input.id).unwrap_or_default().into())
            .collect()
    }

    /// The watched ranges of each input, together with these.
    fn with_ranges(&mut self, mut reads: ReadSet) -> Vec<Arc<[KeyRange]>> {
        let each = self
            .plan
            .inputs
            .iter()
            .zip(&self.watches)
            .map(|(input, watch)| {
                let mut new = reads.remove(&input.id).unwrap_or_default();
                new.retain(|range| !watch.ranges().contains(range));
                self.added_ranges += new.len();
                if new.is_empty() {
                    Arc::clone(watch.ranges())
                } else {
                    watch.ranges().iter().cloned().chain(new).collect()
                }
            });
        each.collect()
    }

    fn finish(
        &self,
        first: Timestamp,
        last: Timestamp,
        rows: Rows,
        ranges: Vec<Arc<[KeyRange]>>,
    ) -> Result<Step, Interruption> {
        let (changes, memory) = self.consolidated(rows)?;
        Ok(Step {
            first,
            last,
            changes,
            ranges,
            valid_until: None,
            kept: None,
            memory,
        })
    }

    /// The rows with their counts added up, and the reservation of their memory.
    pub fn consolidated(
        &self,
        mut rows: Rows,
    ) -> Result<(Rows, Option<Reservation>), Interruption> {
        if !Bug::ChangesUnconsolidated.is_active() {
            block_in_place_if(rows.len() > INLINE_SORT_ROWS, || {
                plan::eval::consolidate(&mut rows)
            })?;
        }
        rows.shrink_to_fit();
        let mut memory = None;
        self.subscriber
            .runner
            .memory
            .hold(&mut memory, bytes_of(&rows))?;
        Ok((rows, memory))
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        self.subscriber
            .adapter()
            .subscriptions()
            .metrics
            .shared
            .dec();
    }
}

/// The plan with these rows in place of its read of a relation.
fn with_rows(mir: Arc<Mir>, id: GlobalId, rows: Rows) -> Mir {
    let (mut mir, mut rows) = (Arc::unwrap_or_clone(mir), Some(rows));
    mir.visit_mut_post(&mut |node| {
        if let Some(rows) = rows.take_if(|_| is_get(node, id)) {
            *node = Mir::Constant {
                rows: Ok(rows),
                types: node.types(),
            };
        }
    });
    mir
}

fn to_keep(rows: &Rows) -> Option<SharedRows> {
    (bytes_of(rows) <= KEPT_BYTES_MAX).then(|| Arc::new(rows.clone()))
}

fn bytes_of(rows: &Rows) -> usize {
    rows.iter()
        .map(|(row, _)| size_of::<(Row, Diff)>() + row.heap_bytes())
        .sum()
}

/// Followers with equal keys have equal rows at every time.
pub(super) fn sharing_key(plan: &SharedPlan, params: &[(Row, SqlType)]) -> Digest {
    digest(&(
        plan.digest,
        if Bug::SharedRunIgnoresParameters.is_active() {
            &[]
        } else {
            params
        },
    ))
}
