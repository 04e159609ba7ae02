//! Finds nodes whose current addresses are not known.

use futures::future::join_all;
use protocol::Lane;
use repr::NodeId;
use std::collections::BTreeSet;
use std::net::SocketAddr;

use super::hello::CLOSED_STOPPING;
use super::link::{ConnectTimer, Reason, greet};
use super::{QuicTransport, Shared};

impl QuicTransport {
    /// Exchanges hellos with the nodes at `address` (host:port), which may stand for one node or
    /// for many. Afterwards they and this node know each other's addresses. Returns the nodes that
    /// were found.
    ///
    /// # Errors
    /// A message for the user, if none was found.
    pub async fn seek(&self, address: &str) -> Result<BTreeSet<NodeId>, String> {
        let shared = &*self.shared;
        let places = shared.families.look_up(address).await?;
        let met = join_all(places.into_iter().map(|at| meet(shared, at))).await;
        let (mut found, mut why) = (BTreeSet::new(), Vec::new());
        for met in met {
            match met {
                Ok(node) => drop(found.insert(node)),
                Err(reason) => why.push(reason),
            }
        }
        if found.is_empty() {
            Err(why.join("; "))
        } else {
            Ok(found)
        }
    }
}

async fn meet(shared: &Shared, at: SocketAddr) -> Result<NodeId, String> {
    let timer = ConnectTimer::default();
    let met = async {
        greet(shared, at, Lane::Control, &timer)
            .await?
            .meet(shared)
            .await
    };
    let met = tokio::select! {
        biased;
        met = met => met,
        reason = timer.expired(shared) => Err(reason),
    };
    match met {
        Ok(met) => {
            // Each side makes its own connections for messages.
            met.connection
                .close(CLOSED_STOPPING, b"the handshake is done");
            shared.kick(met.them.name.node);
            Ok(met.them.name.node)
        }
        Err(Reason::Removed(reason)) => {
            shared.note_removal(&reason);
            Err(format!("{at}: {reason}"))
        }
        Err(Reason::Rejected(reason) | Reason::Ended(reason)) => Err(format!("{at}: {reason}")),
    }
}
