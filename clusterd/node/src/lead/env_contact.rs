//! Transfers leadership of CLUSTERs away from a node that has lost contact to ENV's leader.
//!
//! Such a node can stay the leader of a CLUSTER, because it still reaches the CLUSTER's voters. But
//! it can neither act on a new catalog nor run a query at a timestamp that it has not received. So
//! when it loses contact to ENV's leader, or is elected without contact, it asks the CLUSTER's
//! other voters whether they have contact, and transfers its leaderships to those that do. While
//! ENV has no leader at all, no node has contact, and leaderships stay where they are.

use super::{Clusters, Shared};
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use mesh::Message;
use protocol::cluster::{self, CALL_BYTES_MAX};
use protocol::{Kind, Lane};
use repr::NodeId;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Interval between checks of the contact to ENV's leader.
pub(super) const CHECK_EVERY: Duration = Duration::from_millis(250);
/// Time-out for the answer of ENV's leader.
const ANSWER_WITHIN: Duration = Duration::from_millis(500);
/// Time-out for a voter's answer, which includes its own check.
const TELL_WITHIN: Duration = Duration::from_millis(750);
/// Number of consecutive failed checks after which contact counts as lost.
const FAILURES_MAX: u32 = 2;

impl Shared {
    /// Whether there is contact to ENV's leader.
    pub(super) fn has_env_contact(&self) -> bool {
        self.env_contact.load(Ordering::Acquire)
    }

    /// Brings this node's state up to date with ENV's leader; false if that does not answer in
    /// time.
    pub(super) async fn catch_up_with_env(&self, within: Duration) -> bool {
        let answered = tokio::select! {
            biased;
            answer = self.env.read_index() => answer.is_ok(),
            () = self.host.clock.sleep(self.env.with_round_trips(within)) => false,
        };
        self.env_contact.store(answered, Ordering::Release);
        answered
    }

    /// Whether another node has contact to ENV's leader.
    async fn has_env_contact_at(&self, node: NodeId) -> bool {
        let message = Message::new(Lane::Control, Kind::SEES_ENV, Bytes::new());
        let within = self.env.with_round_trips(TELL_WITHIN);
        let answer = self.transport.call(node, message, within).await;
        answer.is_ok_and(|bytes| cluster::decode(CALL_BYTES_MAX, &bytes).unwrap_or(false))
    }
}

impl Clusters {
    /// Answers another node that considers transferring a leadership to this one.
    pub(super) async fn answer_env_contact(
        self: Arc<Self>,
        _: Bytes,
    ) -> Result<Bytes, mesh::Refusal> {
        let has_contact = self.shared.catch_up_with_env(ANSWER_WITHIN).await;
        Ok(cluster::encode(&has_contact).into())
    }

    /// Checks the contact to ENV's leader periodically, as long as the process runs.
    pub(super) async fn watch_env_contact(self: Arc<Self>) {
        let shared = &self.shared;
        let mut failures = 0;
        let mut newest = 0;
        loop {
            shared.host.clock.sleep(CHECK_EVERY).await;
            let last_ts = shared.env.storage().view().last_ts();
            let is_fed = std::mem::replace(&mut newest, last_ts) != last_ts;
            let leads = self
                .all_sites()
                .into_iter()
                .any(|site| site.may_hand_over());
            if is_fed {
                shared.env_contact.store(true, Ordering::Release);
            }
            if is_fed || !leads {
                failures = 0;
                continue;
            }
            let before = shared.has_env_contact();
            if shared.catch_up_with_env(ANSWER_WITHIN).await {
                failures = 0;
                continue;
            }
            // A leader elected without contact has already checked once.
            failures = if before { failures + 1 } else { FAILURES_MAX };
            shared
                .env_contact
                .store(failures < FAILURES_MAX, Ordering::Release);
            if failures >= FAILURES_MAX {
                self.transfer_leaderships().await;
            }
        }
    }

    /// Transfers this node's leaderships to voters that have contact to ENV's leader.
    async fn transfer_leaderships(&self) {
        let mut sites = self.all_sites();
        sites.retain(|site| site.may_hand_over());
        let successors: BTreeSet<NodeId> =
            sites.iter().flat_map(|site| site.successors()).collect();
        let asks = successors.into_iter().map(|node| async move {
            let has_contact = self.shared.has_env_contact_at(node).await;
            has_contact.then_some(node)
        });
        let mut asked: FuturesUnordered<_> = asks.collect();
        let mut in_contact = BTreeSet::new();
        let provided = |in_contact: &BTreeSet<NodeId>| {
            let mut successors = sites.iter().map(|site| site.successors());
            successors.all(|successors| successors.iter().any(|node| in_contact.contains(node)))
        };
        // Voters without contact answer slowly, so stop as soon as each CLUSTER has a candidate.
        while !provided(&in_contact) {
            match asked.next().await {
                Some(node) => in_contact.extend(node),
                None => break,
            }
        }
        let in_contact = &in_contact;
        let moves = sites.iter().map(|site| async move {
            let successor = site.successors().into_iter().find(|node| in_contact.contains(node));
            if let Some(successor) = successor {
                tracing::warn!(cluster = %site, %successor, "lost contact to the environment's leader; transferring cluster leadership");
                site.hand_over_to(successor).await;
            }
        });
        futures::future::join_all(moves).await;
    }
}
