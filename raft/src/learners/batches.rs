//! Sends an idle learner its entries in batches.
//!
//! openraft makes a request from all entries that are new when it is asked for one. So the leader
//! only has to ask later, and the learner gets one message and syncs once for many entries.
//! Heartbeats do not pass here.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::BoxStream;
use host::Instant;
use openraft::raft::AppendEntriesRequest;

use crate::election::next_beat;
use crate::machine::Shared;
use crate::peers::Peers;
use crate::types::Types;
use crate::wal::Wal;

const BATCH_EVERY: Duration = Duration::from_millis(50);

type Request = AppendEntriesRequest<Types>;

/// The requests to one member.
pub(crate) struct BatchedRequests {
    pub shared: Arc<Shared>,
    pub wal: Arc<Wal>,
    pub peers: Arc<dyn Peers>,
    pub target: u64,
    pub requests: BoxStream<'static, Request>,
}

impl BatchedRequests {
    pub fn into_stream(self) -> BoxStream<'static, Request> {
        let next = |(mut batched, due): (BatchedRequests, Option<Instant>)| async move {
            if let Some(due) = due {
                batched.wait(due).await;
            }
            let request = batched.requests.next().await?;
            let due = batched.next_due(&request);
            Some((request, (batched, due)))
        };
        futures::stream::unfold((self, None), next).boxed()
    }

    async fn wait(&mut self, due: Instant) {
        let (clock, usage) = (&self.shared.host.clock, &self.shared.learner_use);
        tokio::select! {
            biased;
            () = usage.until_in_use(self.target, clock.now()) => {}
            () = clock.sleep_until(due) => {}
        }
    }

    /// The time of the next batch; `None` if the next request is not to wait.
    fn next_due(&self, sent: &Request) -> Option<Instant> {
        let shared = &*self.shared;
        if !super::applies_to(shared, &*self.peers, self.target) {
            return None;
        }
        let now = shared.host.clock.now();
        if shared.learner_use.is_in_use(self.target, now) {
            return None;
        }
        let last_sent = sent.entries.last().map(|entry| entry.log_id.index());
        let last = self.wal.state(shared.config.group).last;
        // A request has a limited size. The rest of the batch follows at once.
        let has_more = last_sent.is_some_and(|sent| last.is_some_and(|last| sent < last.index));
        // The batches of all learners leave together with the heartbeats, and share their wake-ups.
        (!has_more).then(|| next_beat(now, BATCH_EVERY))
    }
}
