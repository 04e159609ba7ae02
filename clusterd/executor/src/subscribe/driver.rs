//! The task of a SUBSCRIBE. It queues the changes of every timestamp, whether the client reads or
//! not.
//!
//! Usually a [`Follower`] computes them. Where that cannot go on, a dataflow of the subscription's
//! own
//! *bridges* the gap from the last progress: times that streams no longer have, the replacement of a large
//! view, a result that a query cannot hold. Once that dataflow has reached the present, a new
//! follower takes over.

use super::definition::{Definition, Interval};
use super::envelope::{self, Update};
use super::follower::{Follower, INLINE_SORT_ROWS, Interruption, STREAM_AGE_MAX_US, Timestamps};
use super::shared_plan::SharedPlan;
use super::stages::Stages;
use super::subscriber::Subscriber;
use crate::blocking::block_in_place_if;
use node::lead::SubscribeQueue;
use optimizer::optimize::Execution;
use planner::plans::Envelope;
use protocol::SubscribeBatch;
use repr::error::{ErrorKind, Result};
use repr::{GlobalId, SqlError, Timestamp};
use session::adapter::lease::SubscriptionLease;
use session::adapter::subscriptions::DataflowPermit;
use session::adapter::view_errors::with_view_name;
use session::statement::output::RESULT_BYTES_MAX;
use session::statement::scan::TableScan;
use session::statement::subscription::changes::Changes;
use session::statement::subscription::switch::Stage;
use session::statement::subscription::{Producer, SharedAdmission, Start};
use session::subject::{SubjectPermit, metered};
use session::task::OwnedTask;
use state::State;
use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// Larger initial rows of a table are read while they are sent.
const BEFORE_SCAN_BYTES: usize = 1 << 20;
/// Changes are queued, and so count towards the queue's limit, when they have this size.
const BATCH_BYTES: usize = 1 << 20;
/// A bridge that lasts longer counts towards its role's limit of dataflows.
const SHORT_BRIDGE: Duration = Duration::from_secs(10);
/// The pause between two attempts to leave a bridge doubles within these bounds.
const RETRY_US_MIN: u64 = 100_000;
const RETRY_US_MAX: u64 = 60_000_000;

/// The parts of its statement that the task needs.
pub(super) struct DriverConfig {
    pub subscriber: Arc<Subscriber>,
    pub stages: Arc<Stages>,
    pub admission: SharedAdmission,
    pub envelope: Option<Envelope>,
    pub execution: Execution,
    pub interval: Interval,
    /// The relations in the statement.
    pub named: BTreeSet<GlobalId>,
    pub _permit: Option<SubjectPermit>,
}

/// How a subscription begins.
pub(super) enum Beginning {
    Shared(Arc<SharedPlan>),
    Dataflow {
        bridge: Box<Bridge>,
        /// The time of the dataflow's initial rows: that of the subscription, or a later one with
        /// the same rows.
        begin: Timestamp,
        /// The initial rows, unless the dataflow sends them.
        start: Option<Start>,
    },
}

/// A dataflow of the subscription's own.
pub(super) struct Bridge {
    pub changes: Changes,
    /// `None` if no follower can take over.
    pub plan: Option<Arc<SharedPlan>>,
    pub permit: Option<DataflowPermit>,
}

enum Source {
    Shared(Follower),
    Dataflow(Box<Bridge>),
    Ended,
}

struct Driver {
    config: DriverConfig,
    queue: SubscribeQueue,
    /// The changes before this time are queued.
    upper: Timestamp,
    /// Changes at this time are the initial rows.
    begin: Timestamp,
    /// Keeps the history from the last progress on, for refreshes and bridges.
    lease: SubscriptionLease,
    /// The time of the last attempt to leave a bridge, and the pause after it.
    retry: (Timestamp, u64),
}

impl DriverConfig {
    pub fn spawn(self, beginning: Beginning) -> Producer {
        let (adapter, as_of) = (Arc::clone(self.subscriber.adapter()), self.interval.as_of);
        let (admission, cancel) = (
            Arc::clone(&self.admission),
            Arc::clone(&self.subscriber.runner.cancel),
        );
        let ((queue, receiver), (started, start)) = (
            SubscribeQueue::for_client(adapter.memory().bytes_max()),
            oneshot::channel(),
        );
        let subject = self.subscriber.subject().cloned();
        let mut driver = Driver {
            config: self,
            queue,
            upper: as_of,
            begin: as_of,
            lease: adapter.leases().subscribe(as_of),
            retry: (0, 0),
        };
        let work = async move {
            if let Err(error) = driver.run(beginning, started).await {
                let error = Box::pin(driver.for_client(error)).await;
                driver.queue.fail(error.into());
            }
        };
        Producer {
            start: Some(start),
            queue: receiver,
            admission,
            cancel,
            task: OwnedTask::spawn(
                adapter.host(),
                "subscription",
                Box::pin(metered(subject, Box::pin(work))),
            ),
        }
    }

    pub async fn changes(&self, stage: Stage) -> Result<Changes> {
        let adapter = self.subscriber.adapter();
        let lease = adapter
            .leases()
            .subscribe(stage.dataflow.as_of.unwrap_or(0));
        Changes::begin(
            adapter,
            stage,
            Arc::clone(&self.stages) as _,
            lease,
            Arc::clone(&self.admission),
        )
        .await
    }

    /// A role that has reached its limit of dataflows still gets a short bridge, without a permit,
    /// for a query that a follower can compute at `now`.
    pub async fn admit_dataflow(
        &self,
        plan: Option<&Arc<SharedPlan>>,
        now: Timestamp,
    ) -> Result<Option<DataflowPermit>> {
        match (self.subscriber.dataflow_permit(), plan) {
            (Err(refusal), Some(plan)) if plan.needs_dataflow.is_none() => {
                let mut follower = Follower::new(&self.subscriber, plan, vec![], now);
                let trial = Box::pin(follower.start(Some(RESULT_BYTES_MAX as usize))).await;
                trial.map(|_| None).map_err(|_| refusal)
            }
            (permit, _) => permit.map(Some),
        }
    }

    /// The initial rows as a scan of their table, if they can be read like that.
    pub fn scan(&self, plan: &SharedPlan, state: &State) -> Option<Start> {
        let (shard, mfp) = plan.as_table_scan().filter(|_| {
            self.interval.with_snapshot
                && self.envelope.is_none()
                && plan.is_current(state.catalog())
        })?;
        // If the rows have been compacted, the dataflow reports that.
        let scan = TableScan::new(state, shard, self.interval.as_of, mfp, plan.ctx.clone()).ok()?;
        Some(Start::Scanned(Box::new(scan)))
    }
}

impl Driver {
    async fn run(&mut self, beginning: Beginning, started: oneshot::Sender<Start>) -> Result<()> {
        let (mut source, start) = match beginning {
            Beginning::Shared(plan) => Box::pin(self.start(plan)).await?,
            Beginning::Dataflow {
                bridge,
                begin,
                start,
            } => {
                self.begin = begin;
                (Source::Dataflow(bridge), start)
            }
        };
        // Without rows, the client learns from the closed channel that they come through the queue.
        drop(start.map(|start| started.send(start)));
        loop {
            source = match source {
                Source::Shared(mut follower) => match self.follow(&mut follower).await {
                    Ok(()) => Source::Ended,
                    Err(interruption) => Box::pin(self.recover(follower, interruption)).await?,
                },
                Source::Dataflow(bridge) => Box::pin(self.pass_on(*bridge)).await?,
                Source::Ended => return Ok(()),
            };
        }
    }

    async fn start(&mut self, plan: Arc<SharedPlan>) -> Result<(Source, Option<Start>)> {
        let (config, interval) = (&self.config, self.config.interval);
        let mut follower = Follower::new(&config.subscriber, &plan, vec![], interval.as_of);
        let mut scan = config.scan(&plan, &self.latest());
        let bytes_max = if scan.is_some() {
            BEFORE_SCAN_BYTES
        } else {
            RESULT_BYTES_MAX as usize
        };
        // An error among the initial rows ends the subscription, even if they are not wanted.
        let needs_rows = interval.with_snapshot || plan.may_fail();
        let mut started = follower.start(needs_rows.then_some(bytes_max)).await;
        if let Err(Interruption::Failed(error)) = &started
            && let Some(mut other) = Box::pin(follower.around_error(error)).await
            && let Ok(first) = other.start(Some(bytes_max)).await
        {
            (follower, started) = (other, Ok(first));
        }
        if let Ok(first) = &mut started {
            if !interval.with_snapshot {
                *first = (vec![], None);
            }

            scan = None;
        } else if scan.is_some() {
            started = follower.start(None).await;
        }
        match started {
            Ok((rows, _)) if config.envelope.is_some() => {
                self.push(
                    rows.into_iter()
                        .map(|(row, count)| (interval.as_of, row, count))
                        .collect(),
                    Some(follower.upper()),
                );
                Ok((Source::Shared(follower), None))
            }
            Ok((rows, memory)) => {
                self.push(vec![], Some(follower.upper()));
                Ok((
                    Source::Shared(follower),
                    scan.or(Some(Start::Gathered(rows.into_iter(), memory))),
                ))
            }
            Err(Interruption::Failed(error)) => Err(error),
            Err(interruption) => {
                let is_lasting = matches!(interruption, Interruption::Unavailable(_));
                let permit = is_lasting
                    .then(|| config.subscriber.dataflow_permit())
                    .transpose()?;
                let interval = Interval {
                    with_snapshot: interval.with_snapshot && scan.is_none(),
                    ..interval
                };
                Ok((self.bridge(plan, interval, permit).await?, scan))
            }
        }
    }

    /// Returns at the end of the subscription.
    async fn follow(&mut self, follower: &mut Follower) -> Result<(), Interruption> {
        while !self.has_ended() {
            let time = self
                .config
                .subscriber
                .next_time(follower.upper(), || follower.first_hit())
                .await;
            if let Some(subject) = self.config.subscriber.subject() {
                subject.turn().await;
            }
            let until = follower.reach(self.before_end(time + 1) - 1).await?;
            if !follower.plan().is_current(self.latest().catalog()) {
                return Err(Interruption::Outdated);
            }
            self.forward(follower, until).await?;
        }
        Ok(())
    }

    /// Queues the follower's changes before `until`, or as many of them as it can compute.
    async fn forward(
        &mut self,
        follower: &mut Follower,
        until: Timestamp,
    ) -> Result<(), Interruption> {
        let (mut updates, mut bytes) = (vec![], 0);
        let outcome = loop {
            match follower
                .step(self.before_end(until), Timestamps::Each)
                .await
            {
                Ok(Some(step)) => {
                    for (row, diff) in &step.changes {
                        bytes += size_of::<Update>() + row.heap_bytes();
                        updates.push((step.last, row.clone(), *diff));
                    }
                }
                end => break end.map(drop),
            }
            if bytes >= BATCH_BYTES {
                bytes = 0;
                self.push(std::mem::take(&mut updates), Some(follower.upper()));
                if self.has_ended() {
                    return Ok(());
                }
            }
            tokio::task::coop::consume_budget().await;
        };
        if follower.upper() > self.upper {
            self.push(updates, Some(follower.upper()));
        }
        outcome
    }

    /// Continues with a new plan if only the access paths have changed, and otherwise with a
    /// bridge.
    async fn recover(
        &mut self,
        mut follower: Follower,
        interruption: Interruption,
    ) -> Result<Source> {
        let (state, plan) = (self.latest(), Arc::clone(follower.plan()));
        let (catalog, now) = (state.catalog(), state.last_ts());
        let mut permit = None;
        if plan.is_current(catalog) {
            match interruption {
                Interruption::Failed(error) => return self.avoid(error, &plan, None).await,
                Interruption::Unavailable(error) if error.kind() == ErrorKind::OutOfMemory => {
                    permit = Some(self.config.subscriber.dataflow_permit()?);
                }
                Interruption::Unavailable(_) | Interruption::Outdated => {}
            }
        } else if self.before_end(now + 1) > now {
            let mut dependencies = self
                .stage(&plan, self.rest(), BTreeSet::new())?
                .dependencies;
            dependencies.check(catalog)?;
            if let Some(switch) = dependencies.next_switch(catalog) {
                if let Some(follower) = self.follow_switch(follower, switch, &state).await {
                    return Ok(Source::Shared(follower));
                }
            } else {
                // The old streams are still right, and the new plan may not be readable before now.
                // If this fails, the bridge computes the rest.
                let exists = dependencies.check_relations_exist(catalog);
                if let Ok(until) = follower.reach(if exists.is_ok() { now } else { 0 }).await {
                    let _ = self.forward(&mut follower, until.min(now + 1)).await;
                }
                exists?;
                if self.has_ended() {
                    return Ok(Source::Ended);
                }
                if let Some(follower) = self.new_follower(&plan, &state).await {
                    return Ok(Source::Shared(follower));
                }
            }
        }
        self.bridge(plan, self.rest(), permit).await
    }

    /// Continues without the views that hold this error, or else returns it.
    async fn avoid(
        &self,
        error: SqlError,
        plan: &SharedPlan,
        permit: Option<DataflowPermit>,
    ) -> Result<Source> {
        let is_scanned = self.config.scan(plan, &self.latest()).is_some();
        let Some(plan) = plan
            .around_error(&self.config.subscriber, &error, true)
            .await
        else {
            return Err(error);
        };
        let interval = if self.upper > self.config.interval.as_of {
            // A failure of the new follower's own rows comes with its next step.
            if let Some(follower) = self.new_follower(&plan, &self.latest()).await {
                return Ok(Source::Shared(follower));
            }
            self.rest()
        } else {
            Interval {
                with_snapshot: self.config.interval.with_snapshot && !is_scanned,
                ..self.config.interval
            }
        };
        self.bridge(plan, interval, permit).await.map_err(|_| error)
    }

    /// Queues the changes up to a switch and the difference at it, if the results before and after it are
    /// cheap to compute. Otherwise a bridge has to compute what is left.
    async fn follow_switch(
        &mut self,
        mut old: Follower,
        switch: Timestamp,
        state: &State,
    ) -> Option<Follower> {
        let plan = self
            .current_plan(old.plan(), state)
            .filter(|plan| plan.since <= switch)?;
        if self.upper > switch
            || self.before_end(switch + 1) <= switch
            || self.config.stages.has_outdated_plan
        {
            return None;
        }
        old.outlast_plan_until(switch);
        old.reach(switch - 1).await.ok()?;
        self.forward(&mut old, switch)
            .await
            .ok()
            .filter(|()| self.upper == switch)?;
        let removed = old.cheap_rows().await.ok()?;
        let mut new = Follower::new(&self.config.subscriber, &plan, vec![], switch);
        let mut rows = new.cheap_rows().await.ok()?;
        new.start(None).await.ok()?;
        rows.extend(removed.into_iter().map(|(row, count)| (row, -count)));
        let (changes, _memory) = new.consolidated(rows).ok()?;
        self.config.admission.lock().renew(state.catalog()).ok()?;
        self.push(
            changes
                .into_iter()
                .map(|(row, diff)| (switch, row, diff))
                .collect(),
            Some(switch + 1),
        );
        Some(new)
    }

    async fn bridge(
        &self,
        plan: Arc<SharedPlan>,
        interval: Interval,
        permit: Option<DataflowPermit>,
    ) -> Result<Source> {
        let state = self.latest();
        self.config
            .subscriber
            .adapter()
            .subscriptions()
            .metrics
            .bridges
            .inc();
        // The dataflow of a replaced view stays readable up to the switch. Other views that have
        // lost theirs are computed from their tables.
        let mut skipped = plan.lost_arrangements(state.catalog());
        skipped.extend(state.indexes_without(interval.as_of));
        skipped.retain(|id| {
            state
                .catalog()
                .replacements
                .switch_after(*id, interval.as_of)
                .is_none()
        });
        let changes = self
            .config
            .changes(self.stage(&plan, interval, skipped)?)
            .await?;
        Ok(Source::Dataflow(Box::new(Bridge {
            changes,
            plan: Some(plan),
            permit,
        })))
    }

    /// Queues the changes of a dataflow, until a follower can take over.
    async fn pass_on(
        &mut self,
        Bridge {
            mut changes,
            plan,
            mut permit,
        }: Bridge,
    ) -> Result<Source> {
        let clock = Arc::clone(&self.config.subscriber.adapter().host().clock);
        let mut lasting = clock.sleep(SHORT_BRIDGE);
        loop {
            let batch = {
                let mut next = pin!(changes.next());
                tokio::select! {
                    biased;
                    () = &mut lasting, if permit.is_none() => {
                        permit = Some(self.config.subscriber.dataflow_permit()?);
                        next.await
                    }
                    batch = &mut next => batch,
                }
            };
            let SubscribeBatch { updates, upper, .. } = match (batch, &plan) {
                // Only this dataflow can follow a view's replacement that is still to come.
                (Err(error), Some(plan)) if changes.is_settled(self.latest().catalog()) => {
                    return self.avoid(error, plan, permit).await;
                }
                (batch, _) => batch?,
            };
            let mut updates = updates?;
            updates
                .iter_mut()
                .take_while(|update| update.0 == self.begin)
                .for_each(|update| update.0 = self.config.interval.as_of);
            self.push(updates, upper);
            if self.has_ended() {
                return Ok(Source::Ended);
            }
            let (state, (tried_at, pause_us)) = (self.latest(), self.retry);
            let now = state.last_ts();
            let is_due = self.upper > self.begin
                && self.upper + STREAM_AGE_MAX_US > now
                && now >= tried_at + pause_us;
            if let Some(plan) = plan
                .as_ref()
                .filter(|_| is_due && changes.is_settled(state.catalog()))
            {
                let pause_us = if now > tried_at + 2 * RETRY_US_MAX {
                    0
                } else {
                    2 * pause_us
                };
                self.retry = (now, pause_us.clamp(RETRY_US_MIN, RETRY_US_MAX));
                if let Some(follower) = self.new_follower(plan, &state).await {
                    return Ok(Source::Shared(follower));
                }
            }
        }
    }

    /// A follower from the last progress on, if one can start there.
    async fn new_follower(&self, old: &Arc<SharedPlan>, state: &State) -> Option<Follower> {
        let mut follower = Follower::new(
            &self.config.subscriber,
            &self.current_plan(old, state)?,
            vec![],
            self.upper - 1,
        );
        follower.start(None).await.ok()?;
        Some(follower)
    }

    /// The plan for the catalog of `state`, if a follower can run it.
    fn current_plan(&self, old: &Arc<SharedPlan>, state: &State) -> Option<Arc<SharedPlan>> {
        if old.is_current(state.catalog()) {
            return Some(Arc::clone(old));
        }
        let DriverConfig {
            subscriber,
            stages,
            execution,
            named,
            ..
        } = &self.config;
        let plan = || {
            let definition = Definition {
                named: named.clone(),
                is_plain: old.definition.is_plain,
                failed_views: old.definition.failed_views.clone(),
                ..stages.definition(state.catalog())?
            };
            SharedPlan::new(definition, *execution, subscriber.adapter(), state)
        };
        let plan = subscriber.plan(plan).ok()??;
        plan.reason_for_dataflow().is_none().then(|| Arc::new(plan))
    }

    /// Names the view that holds an error, unless the role may not see its message.
    async fn for_client(&self, error: SqlError) -> SqlError {
        let (adapter, state) = (self.config.subscriber.adapter(), self.latest());
        let catalog = state.catalog();
        let read = self
            .config
            .named
            .iter()
            .flat_map(|id| {
                catalog
                    .indexes_on(*id)
                    .map(|(index, _)| index.id)
                    .chain([*id])
            })
            .collect();
        let error = with_view_name(error, adapter, catalog, read, state.last_ts()).await;
        let mut admission = self.config.admission.lock();
        admission
            .check(catalog)
            .err()
            .unwrap_or_else(|| admission.policies().redact(error))
    }

    fn stage(
        &self,
        plan: &SharedPlan,
        interval: Interval,
        skipped: BTreeSet<GlobalId>,
    ) -> Result<Stage> {
        let subscriber = &self.config.subscriber;
        subscriber.plan(|| {
            plan.definition
                .stage(subscriber.adapter(), interval, skipped)
        })
    }

    fn push(&mut self, mut updates: Vec<Update>, upper: Option<Timestamp>) {
        if let Some(envelope) = &self.config.envelope {
            updates = block_in_place_if(updates.len() > INLINE_SORT_ROWS, || {
                envelope::apply(envelope, &updates)
            });
        }
        let upper = upper.filter(|upper| {
            self.config
                .interval
                .up_to
                .is_none_or(|up_to| *upper < up_to)
        });
        self.queue.push(SubscribeBatch {
            lower: self.upper,
            upper,
            updates: Ok(updates),
        });
        self.upper = upper.unwrap_or(Timestamp::MAX);
        self.lease
            .raise(upper.map_or(Timestamp::MAX, |upper| upper.saturating_sub(1)));
    }

    /// The times whose changes are still to be queued.
    fn rest(&self) -> Interval {
        Interval {
            up_to: self.config.interval.up_to,
            ..Interval::after(self.upper - 1)
        }
    }

    fn before_end(&self, upper: Timestamp) -> Timestamp {
        self.config
            .interval
            .up_to
            .map_or(upper, |up_to| upper.min(up_to))
    }

    fn has_ended(&self) -> bool {
        self.upper == Timestamp::MAX || self.queue.has_overflowed()
    }

    fn latest(&self) -> Arc<State> {
        self.config.subscriber.adapter().env().storage().view()
    }
}
