//! Ends the leases, the locks and the temporary objects of gateways that have died.
//!
//! A lease keeps history readable for the open transactions of one gateway. A dead gateway cannot
//! end its own lease, so ENV's leader does when the node has been silent for half a minute. The
//! lease ends by a log entry, never by a clock. A gateway that was only slow finds that its lease
//! is gone and takes a new one; if history has been compacted meanwhile, its transactions fail with
//! 40001, and never read wrong data.
//!
//! Locks of its sessions keep other sessions waiting, so they end sooner. ENV knows from then on
//! that these sessions have lost them: what they still try to commit is refused, and their
//! connections end when the gateway applies the entry.
//!
//! Temporary objects end when their sessions do. The sessions of a dead gateway end when its node
//! starts again or is removed. Until then they only take memory, so ENV's leader ends them later
//! than the lease. A gateway that was only cut off ends these connections itself when it notices.

use super::Neighbours;
use crate::env::Env;
use catalog::session::{Gateway, Session};
use host::{Host, Instant};
use repr::NodeId;
use state::command::Command;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Interval between checks.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// A gateway that is silent for longer loses its lease. A new leader measures this from its
/// election.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// The same for the locks of its sessions.
const LOCKS_SILENCE_MAX: Duration = Duration::from_secs(10);

/// The same for sessions that have temporary objects, or are replacing a materialized view.
const SESSION_SILENCE_MAX: Duration = Duration::from_secs(120);

/// Maximum number of sessions that one log entry ends.
const SESSIONS_AT_ONCE: usize = 128;

/// The gateways whose nodes have been silent for longer than `silence_max`.
fn expired(
    gateways: impl Iterator<Item = Gateway>,
    silence_max: Duration,
    silent_since: &BTreeMap<NodeId, Instant>,
    leading_since: Instant,
    now: Instant,
) -> Vec<Gateway> {
    let silent = |gateway: &Gateway| {
        let since = silent_since.get(&gateway.node)?;
        Some(now.since((*since).max(leading_since)) > silence_max)
    };
    gateways
        .filter(|gateway| silent(gateway).unwrap_or(false))
        .collect()
}

/// Ends leases and locks of silent gateways while this node leads ENV.
pub async fn run(env: Arc<Env>, host: Host, neighbours: Arc<Neighbours>) {
    let mut leading_since = None;
    loop {
        host.clock.sleep(LOOK_EVERY).await;
        let now = host.clock.now();
        if !env.group().is_leader() {
            leading_since = None;
            continue;
        }
        let leading_since = *leading_since.get_or_insert(now);
        let silent = neighbours
            .known()
            .into_iter()
            .filter_map(|(node, neighbour)| Some((node, neighbour.silent_since?)));
        let silent: BTreeMap<NodeId, Instant> = silent.collect();
        let (leases, owners, with_objects) = {
            let state = env.storage().view();
            let sessions = state.catalog().temporary.schemas().map(|s| s.0);
            let replacing = state.catalog().replacements.pending.keys().copied();
            let with_objects: Vec<Session> = sessions.chain(replacing).collect();
            (
                state.holds().leases().clone(),
                state.locks().gateways(),
                with_objects,
            )
        };
        let expired = |gateways: Vec<Gateway>, silence_max| {
            expired(
                gateways.into_iter(),
                silence_max,
                &silent,
                leading_since,
                now,
            )
        };
        let gateways = with_objects.iter().map(|session| session.gateway);
        let dead = expired(gateways.collect(), SESSION_SILENCE_MAX);
        let sessions = with_objects.into_iter();
        // Later checks end the others.
        let sessions = sessions.filter(|session| dead.contains(&session.gateway));
        let sessions: Vec<Session> = sessions.take(SESSIONS_AT_ONCE).collect();
        if !sessions.is_empty() {
            let count = sessions.len();
            tracing::warn!(count, "dropping the temporary objects of a silent gateway");
            end(&env, Command::EndSessions { sessions }).await;
        }
        for gateway in expired(leases.into_keys().collect(), SILENCE_MAX) {
            tracing::warn!(node = %gateway.node, "ending the lease of a silent gateway");
            end(&env, Command::ExpireLease { gateway }).await;
        }
        for gateway in expired(owners.into_iter().collect(), LOCKS_SILENCE_MAX) {
            tracing::warn!(node = %gateway.node, "ending the locks of a silent gateway's sessions");
            end(&env, Command::EndLocks { gateway }).await;
        }
    }
}

async fn end(env: &Env, command: Command) {
    if let Err(error) = env.propose_as_leader(&command).await {
        tracing::warn!(%error, "ending what a silent gateway holds failed");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_long_silence_ends_a_lease_and_a_new_leader_waits() {
        let at = |seconds: u64| Instant::from_nanos(seconds * 1_000_000_000);
        let gateway = |node| Gateway {
            node: NodeId(node),
            incarnation: 1,
        };
        let leases = || [1, 2, 3].map(gateway).into_iter();
        let silent = BTreeMap::from([(NodeId(2), at(100)), (NodeId(3), at(125))]);
        let ended = |leading, now| expired(leases(), SILENCE_MAX, &silent, at(leading), at(now));
        assert_eq!(ended(0, 129), vec![]);
        assert_eq!(ended(0, 131), vec![gateway(2)]);
        assert_eq!(ended(120, 131), vec![]);
        assert_eq!(ended(120, 156), vec![gateway(2), gateway(3)]);
    }
}
