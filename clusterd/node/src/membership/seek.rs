//! Searches for the environment's nodes while this one is not connected to a majority of the
//! voters.
//!
//! A node announces its address in ENV's log, which requires a majority. If several nodes have
//! moved at once, as containers and laptops do, there is no majority until they have found each
//! other: at the addresses of --join, or where each node was last. A node that is called learns the
//! caller's address, so it is enough to reach one node that has not moved or that a name of --join
//! resolves to.

use crate::env::Env;
use futures::future::join_all;
use host::Host;
use mesh::QuicTransport;
use protocol::Lane;
use repr::NodeId;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Interval between searches.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// Time for a node to answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

/// Searches for ever. `names`: the addresses of --join.
pub async fn run(env: Arc<Env>, host: Host, quic: Arc<QuicTransport>, names: Vec<String>) {
    let mut troubles = Vec::new();
    loop {
        if !is_connected(&env) {
            call_members(&env, &host).await;
        }
        if !is_connected(&env) {
            let sought = join_all(names.iter().map(|name| quic.seek(name))).await;
            let now = names.iter().zip(sought);
            let now = now.filter_map(|(name, sought)| Some(format!("{name}: {}", sought.err()?)));
            let now: Vec<String> = now.collect();
            if now != troubles && !now.is_empty() {
                let troubles = now.join("; ");
                tracing::info!(troubles, "found no node at some addresses of --join");
            }
            troubles = now;
        }
        host.clock.sleep(LOOK_EVERY).await;
    }
}

/// Whether this node is connected to a majority of the voters, including itself if it is one.
fn is_connected(env: &Env) -> bool {
    let links = env.transport().stats();
    let connected = links.iter().filter(|link| link.connected);
    let mut there: BTreeSet<u64> = connected.map(|link| link.peer.0).collect();
    there.insert(env.node().0);
    let voters = env.group().status().borrow().voters.clone();
    2 * voters.intersection(&there).count() > voters.len()
}

/// Calls every member at its last known address.
async fn call_members(env: &Env, host: &Host) {
    let members = env.group().status().borrow().members.clone();
    let others = members.into_keys().map(NodeId);
    let calls = others.filter(|node| *node != env.node()).map(|node| {
        let (transport, clock) = (&**env.transport(), &*host.clock);
        mesh::ping(transport, clock, node, Lane::Control, ANSWER_WITHIN)
    });
    join_all(calls).await;
}
