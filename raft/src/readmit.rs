//! Sends the log again to members whose disks were set back, once they are learners. Demoting them
//! is up to the owner of the group, see [`crate::RaftGroup::older_disks`].

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{self, Either};
use openraft::Raft;
use tokio::sync::watch;

use crate::GroupClass;
use crate::group::GroupStatus;
use crate::machine::{Machine, Shared};
use crate::types::Types;
use crate::wal::Wal;

/// Pause before another attempt when the group's status was out of date.
const RETRY: Duration = Duration::from_millis(50);

/// Runs until the group is shut down.
pub(crate) async fn run(
    shared: Arc<Shared>,
    wal: Arc<Wal>,
    raft: Raft<Types, Machine>,
    mut status: watch::Receiver<GroupStatus>,
) {
    loop {
        let found = pin!(shared.disks.found.notified());
        if let Either::Right((Err(_), _)) = future::select(found, pin!(status.changed())).await {
            return;
        }
        let now = status.borrow().clone();
        shared.disks.follow(&now);
        for node in shared.disks.waiting() {
            if shared.config.class == GroupClass::Cluster {
                // A new group is ready sooner than this one is repaired.
                shared.replaced.send_replace(true);
                continue;
            }
            let Some(last) = wal.state(shared.config.group).last else {
                continue;
            };
            if now.voters.contains(&node) {
                continue;
            }
            // Only the leader knows what the member had acknowledged. A new leader starts over with
            // every member.
            if now.is_leader && !may_revert(&raft, node).await {
                shared.host.clock.sleep(RETRY).await;
                shared.disks.found.notify_one();
                continue;
            }
            tracing::info!(
                node,
                "sending the log again to a node whose disk was set back"
            );
            shared.disks.catches_up(node, last);
        }
    }
}

/// Lets openraft accept, once, that a member lacks what it had acknowledged. False if this node no
/// longer leads.
async fn may_revert(raft: &Raft<Types, Machine>, node: u64) -> bool {
    let allowed = raft.trigger().allow_next_revert(&node, true).await;
    matches!(allowed, Ok(Ok(())))
}
