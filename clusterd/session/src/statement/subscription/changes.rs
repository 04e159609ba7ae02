//! The changes of a subscription that has a dataflow of its own. Each batch is compared with a
//! catalog that is at least as new, before the client gets it.

use super::SharedAdmission;
use super::switch::{PendingSwitch, RunningStage, Stage, SubscriptionReplanner};
use crate::adapter::Adapter;
use crate::adapter::lease::SubscriptionLease;
use catalog::Catalog;
use futures::FutureExt;
use protocol::SubscribeBatch;
use repr::error::Result;
use repr::{SqlError, Timestamp};
use std::collections::VecDeque;
use std::sync::Arc;

pub struct Changes {
    feed: RunningStage,
    /// Keeps the history that the CLUSTER's next leader would need to continue the subscription.
    lease: SubscriptionLease,
    /// Batches that have arrived but have not been checked against the catalog yet.
    arrived: VecDeque<Result<SubscribeBatch>>,

    /// Changes before this time have been returned, or are not wanted.
    returned: Timestamp,
    successors: Arc<dyn SubscriptionReplanner>,
    switch: Option<PendingSwitch>,
    has_switched: bool,
    /// A relation that it reads was dropped. This error follows the changes that have arrived.
    dropped: Option<SqlError>,
    adapter: Arc<Adapter>,
    admission: SharedAdmission,
}

impl Changes {
    /// Starts the subscription's dataflow.
    pub async fn begin(
        adapter: &Arc<Adapter>,
        stage: Stage,
        successors: Arc<dyn SubscriptionReplanner>,
        lease: SubscriptionLease,
        admission: SharedAdmission,
    ) -> Result<Changes> {
        Ok(Changes {
            returned: stage.first_change(),
            feed: RunningStage::begin(adapter, stage).await?,
            lease,
            arrived: VecDeque::new(),

            successors,
            switch: None,
            has_switched: false,
            dropped: None,
            adapter: Arc::clone(adapter),
            admission,
        })
    }

    /// Whether the dataflow has the right rows under this catalog, and no switch is left to follow.
    pub fn is_settled(&mut self, catalog: &Arc<Catalog>) -> bool {
        let dependencies = &mut self.feed.stage.dependencies;
        dependencies.next_switch(catalog).is_none()
            && dependencies.check_relations_exist(catalog).is_ok()
            && dependencies.check(catalog).is_ok()
    }

    /// Returns the next batch. Its changes are ordered by time. Cancel-safe.
    pub async fn next(&mut self) -> Result<SubscribeBatch> {
        loop {
            if let Some(switch) = &mut self.switch {
                let switched = switch.wait().await;
                let switched = switched.map_err(|error| self.explain(error))?;
                self.feed = switched.feed;
                self.arrived = switched.rest.into_iter().map(Ok).collect();
                (self.switch, self.has_switched) = (None, true);
                let latest = self.adapter.env().storage().view();
                self.admission.lock().renew(latest.catalog())?;
                return Ok(self.pass(switched.batch));
            }
            if self.arrived.is_empty() {
                let batch = match &self.dropped {
                    None => self.feed.handle.next().await,
                    Some(error) => tokio::task::unconstrained(self.feed.handle.next())
                        .now_or_never()
                        .ok_or_else(|| error.clone())?,
                };
                let batch = batch.unwrap_or_else(|| Err(SqlError::shutdown()));
                self.arrived.push_back(batch);
            }
            let env = self.adapter.env();
            if let Some(last) = self.last_arrived()
                && env.storage().view().last_ts() < last
            {
                env.wait_for_named_time(last).await?;
            }
            if let Some(arrived) = self.arrived.pop_front()
                && let Some(batch) = self.check(arrived)?
                // A new stage may begin by telling of the time of the switch again.
                && !(self.has_switched && batch.upper == Some(self.returned))
            {
                return Ok(self.pass(batch));
            }
        }
    }

    /// Whether a switch has made its rows independent of all tables. The dataflow is then complete
    /// at once, but the view may be replaced again. So its changes are passed on as time goes by.
    fn is_paced(&self) -> bool {
        self.has_switched && self.feed.stage.is_constant
    }

    /// The time that the catalog must have reached: the last one that the next batch tells of.
    /// `None` if its rows have never depended on a table: it may then tell of the far future.
    fn last_arrived(&self) -> Option<Timestamp> {
        if self.is_paced() {
            return Some(self.returned);
        }
        let stage = &self.feed.stage;
        let batch = self.arrived.front()?.as_ref().ok()?;
        let upper = batch.upper.or(stage.dataflow.until);
        let last_change = || Some(batch.updates.as_ref().ok()?.last()?.0);
        let last = upper.and_then(|upper| upper.checked_sub(1));
        last.or_else(last_change).filter(|_| !stage.is_constant)
    }

    /// Returns the valid part of the batch. If a switch comes first, begins to follow that.
    fn check(&mut self, arrived: Result<SubscribeBatch>) -> Result<Option<SubscribeBatch>> {
        let latest = self.adapter.env().storage().view();
        let is_paced = self.is_paced();
        let (catalog, stage) = (latest.catalog(), &mut self.feed.stage);

        let until = stage.dataflow.until;
        let is_wanted = |time: &Timestamp| until.is_none_or(|until| *time < until);
        let switch = stage.dependencies.next_switch(catalog).filter(is_wanted);
        let arrived = arrived.and_then(|batch| match batch.updates {
            Ok(_) => Ok(batch),
            Err(error) => Err(error),
        });
        if switch.is_some() || arrived.is_ok() && (is_paced || !stage.is_constant) {
            stage.dependencies.check(catalog)?;
        }
        let Some(at) = switch else {
            // A subscription that ends before the present may have ended before the DROP.
            if is_wanted(&latest.last_ts())
                && let Err(error) = stage.dependencies.check_relations_exist(catalog)
            {
                if arrived
                    .as_ref()
                    .is_ok_and(|batch| batch.upper.is_none() && !stage.is_constant)
                {
                    return Err(error);
                }
                self.dropped = Some(error);
            }
            let may_switch = is_paced && stage.dependencies.may_switch(catalog);
            let end = may_switch.then(|| latest.last_ts() + 1).filter(is_wanted);
            return Ok(Some(self.cut(arrived?, end)));
        };
        // An error of the old definition may be from after the switch, when it no longer matters.
        if let Ok(batch) = arrived
            && (self.returned < at || batch.upper.is_some_and(|upper| upper <= at))
        {
            return Ok(Some(self.cut(batch, Some(at))));
        }
        let (adapter, successors, old) = (&self.adapter, &*self.successors, &self.feed.stage);
        let from = self.returned;
        let begin = || PendingSwitch::begin(adapter, &latest, successors, old, from, at);
        let switch = host::block_in_place(begin).map_err(|error| self.explain(error))?;
        self.switch = Some(switch);
        Ok(None)
    }

    /// The part of a batch before `end`. The rest comes next.
    fn cut(&mut self, mut batch: SubscribeBatch, end: Option<Timestamp>) -> SubscribeBatch {
        if let Some(end) = end.filter(|end| batch.upper.is_none_or(|upper| upper > *end))
            && let Ok(updates) = &mut batch.updates
        {
            let count = updates.partition_point(|(time, _, _)| *time < end);
            self.arrived.push_front(Ok(SubscribeBatch {
                lower: end,
                upper: batch.upper.replace(end),
                updates: Ok(updates.split_off(count)),
            }));
        }
        batch
    }

    /// Raises the lease only now: a switch computes again what has not been returned.
    fn pass(&mut self, batch: SubscribeBatch) -> SubscribeBatch {
        self.returned = self.returned.max(batch.upper.unwrap_or(Timestamp::MAX));
        let last = batch.upper.map(|upper| upper.saturating_sub(1));
        self.lease.raise(last.unwrap_or(Timestamp::MAX));
        batch
    }

    /// The error for a switch that could not be followed.
    fn explain(&self, error: SqlError) -> SqlError {
        let latest = self.adapter.env().storage().view();
        let dependencies = &self.feed.stage.dependencies;
        match dependencies.check_not_dropped(latest.catalog()) {
            Ok(()) => error,
            Err(dropped) => dropped.with_detail(error.message.clone()),
        }
    }
}
