//! Sends heartbeats, and runs openraft's timer only while it is needed.
//!
//! openraft's timer checks about five times per heartbeat interval, in every group, whether a
//! heartbeat or an election is due. A node is in many groups, most of them idle, and each check
//! wakes tasks that find nothing to do. So the timer is off:
//! * on a leader: heartbeats are triggered here. All groups of a process send theirs at the same
//!   moments, and share wake-ups and packets;
//! * on a follower, until the minimum election timeout has passed since the leader's last append.
//!
//! openraft still decides which members stand for election, and when.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{Either, select};
use host::Instant;
use openraft::Raft;
use tokio::sync::watch;

use crate::group::GroupStatus;
use crate::machine::{Machine, Shared};
use crate::types::Types;

/// Runs until the group is shut down.
pub(crate) async fn keep(
    shared: Arc<Shared>,
    raft: Raft<Types, Machine>,
    mut status: watch::Receiver<GroupStatus>,
) {
    let (beat, silence_min, _) = shared.config.millis();
    let beat = Duration::from_millis(beat);
    let silence_min = Duration::from_millis(silence_min);
    let clock = &shared.host.clock;
    loop {
        let now = clock.now();
        let (leads, alone) = {
            let status = status.borrow_and_update();
            (status.is_leader, status.members.len() <= 1)
        };
        let (timers, rest) = match shared.check_quorum.leader() {
            _ if leads => (false, next_beat(now, beat)),
            Some(heard) if heard + silence_min > now => (false, heard + silence_min),
            // The timer runs until a leader's append arrives.
            Some(_) | None => (true, now + beat),
        };
        raft.runtime_config().tick(timers);
        let due = if leads && alone {
            Box::pin(pending())
        } else {
            clock.sleep_until(rest)
        };
        match select(due, pin!(status.changed())).await {
            Either::Left(_) if leads => {
                if raft.trigger().heartbeat().await.is_err() {
                    return;
                }
            }
            Either::Left(_) | Either::Right((Ok(()), _)) => {}
            Either::Right((Err(_), _)) => return,
        }
    }
}

/// The next multiple of the interval: all groups send their heartbeats at the same moments.
fn next_beat(now: Instant, interval: Duration) -> Instant {
    let interval = u64::try_from(interval.as_nanos())
        .unwrap_or(u64::MAX)
        .max(1);
    Instant::from_nanos((now.as_nanos() / interval + 1).saturating_mul(interval))
}
