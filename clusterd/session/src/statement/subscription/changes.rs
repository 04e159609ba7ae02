//! The changes of a subscription, batch by batch. Each batch is compared with a catalog that is at
//! least as new, before the client gets it.

use super::switch::{Feed, PendingSwitch, Stage, Successors};
use crate::adapter::Adapter;
use crate::adapter::lease::SubscriptionLease;
use crate::rights::Admission;
use futures::FutureExt;
use protocol::SubscribeBatch;
use repr::error::Result;
use repr::{SqlError, Timestamp};
use std::sync::Arc;

/// Maximum size of the changes that are buffered while the initial rows are being returned. Further
/// changes stay in the queue behind the subscription's handle.
const EARLY_BYTES_MAX: usize = 1 << 20;
/// Maximum number of batches that are buffered after each portion of the initial rows.
const EARLY_BATCHES_MAX: usize = 256;

pub struct Changes {
    feed: Feed,
    /// Keeps the history that the CLUSTER's next leader would need to continue the subscription.
    lease: SubscriptionLease,
    /// What has arrived, and has not been compared with the catalog yet.
    arrived: Option<Result<SubscribeBatch>>,
    /// The size of what has arrived while the initial rows were being returned.
    early_bytes: usize,
    /// Changes before this time have been returned, or are not wanted.
    returned: Timestamp,
    successors: Arc<dyn Successors>,
    switch: Option<PendingSwitch>,
    adapter: Arc<Adapter>,
    admission: Admission,
}

impl Changes {
    /// Starts the subscription's dataflow.
    pub async fn begin(
        adapter: &Arc<Adapter>,
        stage: Stage,
        successors: Arc<dyn Successors>,
        lease: SubscriptionLease,
        admission: Admission,
    ) -> Result<Changes> {
        Ok(Changes {
            returned: stage.first_change(),
            feed: Feed::begin(adapter, stage).await?,
            lease,
            arrived: None,
            early_bytes: 0,
            successors,
            switch: None,
            adapter: Arc::clone(adapter),
            admission,
        })
    }

    /// Returns the next batch. Its changes are ordered by time. Cancel-safe.
    pub(super) async fn next(&mut self) -> Result<SubscribeBatch> {
        loop {
            if let Some(switch) = &mut self.switch {
                let switched = switch.wait().await?;
                (self.feed, self.arrived) = (switched.feed, switched.rest.map(Ok));
                self.switch = None;
                self.raise_lease();
                let latest = self.adapter.env.storage().view();
                self.admission.renew(latest.catalog())?;
                return Ok(self.pass(switched.batch));
            }
            if self.arrived.is_none() {
                let batch = self.feed.handle.next().await;
                self.arrived = Some(batch.unwrap_or_else(|| Err(SqlError::shutdown())));
                self.raise_lease();
            }
            let env = &self.adapter.env;
            if let Some(last) = self.last_arrived()
                && env.storage().view().last_ts() < last
            {
                env.wait_for_named_time(last).await?;
            }
            if let Some(arrived) = self.arrived.take()
                && let Some(batch) = self.check(arrived)?
            {
                return Ok(self.pass(batch));
            }
        }
    }

    /// The last time that the batch tells of. `None` if its rows depend on no table: it may then
    /// tell of the far future.
    fn last_arrived(&self) -> Option<Timestamp> {
        let stage = &self.feed.stage;
        let batch = self.arrived.as_ref()?.as_ref().ok()?;
        let upper = batch.upper.or(stage.dataflow.until);
        let last_change = || Some(batch.updates.as_ref().ok()?.last()?.0);
        let last = upper.and_then(|upper| upper.checked_sub(1));
        last.or_else(last_change).filter(|_| !stage.is_constant)
    }

    /// Returns the batch if it is valid as a whole. If it reaches a switch, begins to follow that.
    fn check(&mut self, arrived: Result<SubscribeBatch>) -> Result<Option<SubscribeBatch>> {
        let latest = self.adapter.env.storage().view();
        let (catalog, stage) = (latest.catalog(), &mut self.feed.stage);
        self.admission.check(catalog)?;
        let switch = stage.dependencies.next_switch(catalog);
        let switch = switch.filter(|at| stage.dataflow.until.is_none_or(|until| *at < until));
        let arrived = arrived.and_then(|batch| match batch.updates {
            Ok(_) => Ok(batch),
            Err(error) => Err(error),
        });
        if switch.is_some() || arrived.is_ok() && !stage.is_constant {
            stage.dependencies.check(catalog)?;
        }
        let (at, from, before) = match (switch, arrived) {
            (None, arrived) => return arrived.map(Some),
            (Some(at), Ok(batch)) if batch.upper.is_some_and(|upper| upper <= at) => {
                return Ok(Some(batch));
            }
            (Some(at), Ok(batch)) => {
                let mut before = batch.updates?;
                before.retain(|(time, _, _)| *time < at);
                (at, at, before)
            }
            // The old definition may fail only after the switch, when that no longer matters.
            (Some(at), Err(_)) => (at, self.returned, vec![]),
        };
        let new = host::block_in_place(|| self.successors.plan(&latest, at))?;
        let switch = PendingSwitch::begin(&self.adapter, stage, new, from, before);
        self.switch = Some(switch);
        Ok(None)
    }

    fn pass(&mut self, batch: SubscribeBatch) -> SubscribeBatch {
        self.returned = self.returned.max(batch.upper.unwrap_or(Timestamp::MAX));
        batch
    }

    /// The rows just before a switch are needed until it has been followed.
    fn raise_lease(&mut self) {
        let Feed { handle, stage } = &self.feed;
        let latest = self.adapter.env.storage().view();
        let switch = stage.dependencies.next_switch(latest.catalog());
        let needed = handle.needed_from();
        self.lease
            .raise(switch.map_or(needed, |at| needed.min(at - 1)));
    }

    /// Buffers changes that have arrived, and raises the lease. A client that reads the initial
    /// rows slowly then prevents compaction only if there are changes that it has yet to get.
    pub(super) fn take_early(&mut self) -> Result<()> {
        for _ in 0..EARLY_BATCHES_MAX {
            if self.early_bytes >= EARLY_BYTES_MAX || self.feed.handle.is_idle() {
                break;
            }
            let Some(batch) = self.feed.handle.next().now_or_never() else {
                break;
            };
            self.raise_lease();
            let batch = batch.unwrap_or_else(|| Err(SqlError::shutdown()))?;
            match &batch.updates {
                Ok(updates) if updates.is_empty() => {}
                Ok(_) => self.early_bytes += batch.byte_len(),
                // Whether it ends the subscription depends on the catalog.
                Err(_) => self.early_bytes = EARLY_BYTES_MAX,
            }
            match &mut self.arrived {
                Some(Ok(early)) => early.append(batch),
                Some(Err(_)) | None => self.arrived = Some(Ok(batch)),
            }
        }
        Ok(())
    }
}
