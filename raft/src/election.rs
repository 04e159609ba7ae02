//! Decides when heartbeats are sent, when elections begin, and when votes may be granted.
//!
//! openraft's own timers have fixed timeouts, which cannot suit both a fast and a slow network. So they
//! are off, and its leader lease is too long to expire. One task per group follows [`crate::timeouts`]
//! instead:
//! * A leader triggers heartbeats. All groups of a process send theirs at the same moments, and
//!   share wake-ups and packets.
//! * Any other member sleeps until its election timeout, and then triggers a pre-vote.
//!
//! A member that hears from a leader grants no votes (Ongaro, Consensus: Bridging Theory and
//! Practice, section 4.2.3). That only keeps a healthy leader from being replaced. All rules on which
//! safety depends, about terms and logs, remain openraft's.

use std::sync::Arc;
use std::time::Duration;

use host::Instant;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::error::{Fatal, RaftError};
use openraft::raft::{TransferLeaderRequest, VoteRequest, VoteResponse};
use openraft::{Raft, ServerState};
use tokio::sync::watch;

use crate::group::GroupStatus;
use crate::machine::{Machine, Shared};
use crate::peers::Peers;
use crate::slow_leader::DiskLag;
use crate::types::Types;
use crate::wal::Wal;

/// Runs until the group is shut down.
pub(crate) async fn keep_time(
    shared: Arc<Shared>,
    wal: Arc<Wal>,
    raft: Raft<Types, Machine>,
    peers: Arc<dyn Peers>,
    mut status: watch::Receiver<GroupStatus>,
) {
    let (clock, timeouts) = (&*shared.host.clock, &shared.timeouts);
    let mut timer = ElectionTimer::start(&shared);
    let mut disk_lag = DiskLag::default();
    loop {
        let (leads, alone) = {
            let status = status.borrow_and_update();
            timeouts.measure(&*peers, &status);
            (status.is_leader, status.members.len() <= 1)
        };
        let now = clock.now();
        let due = if leads {
            next_beat(now, timeouts.heartbeat())
        } else {
            timer.due(&shared)
        };
        if due <= now {
            timer = ElectionTimer::start(&shared);
            if begin_pre_vote(&raft).await.is_err() {
                return;
            }
            continue;
        }
        let pause = (!(leads && alone)).then(|| due.since(now));
        let runs = tokio::select! {
            biased;
            () = host::after(clock, pause) => {
                !leads || disk_lag.check(&shared, &wal, &raft).await.is_ok()
                    && raft.trigger().heartbeat().await.is_ok()
            }
            changed = status.changed() => changed.is_ok(),
        };
        if !runs {
            return;
        }
        if leads {
            timer = ElectionTimer::start(&shared);
        }
    }
}

struct ElectionTimer {
    /// When this node last started, led, or began a pre-vote.
    started: Instant,
    /// See [`crate::timeouts::Timeouts::random_part`].
    share: f64,
}

impl ElectionTimer {
    fn start(shared: &Shared) -> ElectionTimer {
        ElectionTimer {
            started: shared.host.clock.now(),
            share: shared.host.rng.below(1 << 20) as f64 / f64::from(1 << 20),
        }
    }

    fn due(&self, shared: &Shared) -> Instant {
        let timeouts = &shared.timeouts;
        let voted = shared.vote_wait.next_election();
        let voted = voted.unwrap_or_else(|| shared.host.clock.now());
        let election_ends = voted.max(self.started) + timeouts.vote_extension();
        election_ends.max(leader_contact_ends(shared)) + timeouts.random_part(self.share)
    }
}

fn leader_contact_ends(shared: &Shared) -> Instant {
    let heard = shared.check_quorum.leader();
    heard.map_or(Instant::default(), |heard| {
        heard + shared.timeouts.leader_contact()
    })
}

/// Has no effect on a learner.
async fn begin_pre_vote(raft: &Raft<Types, Machine>) -> Result<(), Fatal<Types>> {
    const NOBODY: u64 = u64::MAX;
    // openraft begins no pre-vote during its lease. A transfer to another node ends the lease, and
    // does nothing else.
    let leader = raft.with_raft_state(|state| *state.vote_ref()).await?;
    let end_lease = TransferLeaderRequest::new(leader, NOBODY, None);
    let _ = raft.handle_transfer_leader(end_lease).await?;
    raft.trigger().elect(true).await
}

/// Answers a request for a vote.
pub(crate) async fn vote(
    shared: &Shared,
    raft: &Raft<Types, Machine>,
    mut request: VoteRequest<Types>,
) -> Result<VoteResponse<Types>, RaftError<Types>> {
    if request.leadership_transfer_from.is_none() && has_live_leader(shared, raft) {
        // A pre-vote returns this node's vote and log, and changes nothing.
        let own = raft.pre_vote(request).await?;
        return Ok(VoteResponse {
            vote_granted: false,
            ..own
        });
    }
    // This makes openraft disregard its lease, and nothing else. If the vote changes meanwhile, a leader or
    // another candidate has just been heard, and the lease may refuse the request.
    request.leadership_transfer_from = Some(raft.with_raft_state(|state| *state.vote_ref()).await?);
    raft.vote(request).await
}

/// Answers whether this node would grant a vote.
pub(crate) async fn pre_vote(
    shared: &Shared,
    raft: &Raft<Types, Machine>,
    request: VoteRequest<Types>,
) -> Result<VoteResponse<Types>, RaftError<Types>> {
    let (vote, last) = (request.vote, request.last_log_id);
    let own = raft.pre_vote(request).await?;
    let vote_granted =
        vote >= own.vote && last >= own.last_log_id && !has_live_leader(shared, raft);
    Ok(VoteResponse {
        vote_granted,
        ..own
    })
}

fn has_live_leader(shared: &Shared, raft: &Raft<Types, Machine>) -> bool {
    if raft.server_metrics().borrow_watched().state == ServerState::Leader {
        shared.has_heard_quorum(shared.timeouts.quorum_contact())
    } else {
        shared.host.clock.now() < leader_contact_ends(shared)
    }
}

/// The next multiple of the interval: all groups send their heartbeats at the same moments.
pub(crate) fn next_beat(now: Instant, interval: Duration) -> Instant {
    let interval = u64::try_from(interval.as_nanos())
        .unwrap_or(u64::MAX)
        .max(1);
    Instant::from_nanos((now.as_nanos() / interval + 1).saturating_mul(interval))
}
