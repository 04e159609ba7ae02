//! Detects that this node was removed, or that its environment was recovered without it. It must
//! then stop answering from its old state.

use host::Host;
use node::env::Env;
use state::NodeStatus;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Interval at which the node checks its own state.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// The two ways to learn of the removal: a peer refuses this node for that reason, or its own state
/// contains it.
#[derive(Clone)]
pub(super) struct Removal {
    env: Arc<Env>,
    host: Host,
    refusal: watch::Receiver<Option<String>>,
}

impl Removal {
    pub fn new(env: &Arc<Env>, host: &Host, refusal: watch::Receiver<Option<String>>) -> Removal {
        Removal {
            env: Arc::clone(env),
            host: host.clone(),
            refusal,
        }
    }

    /// Waits until the removal is known; returns advice for the user.
    pub async fn wait(&mut self) -> anyhow::Error {
        let (env, host) = (Arc::clone(&self.env), self.host.clone());
        let own = async move {
            while !is_gone(&env) {
                host.clock.sleep(LOOK_EVERY).await;
            }
        };
        let refusal = async {
            match self.refusal.wait_for(Option::is_some).await {
                Ok(refusal) => refusal.clone().unwrap_or_default(),
                // The transport has been dropped because the process is stopping.
                Err(_) => std::future::pending().await,
            }
        };
        let why = tokio::select! {
            biased;
            why = refusal => why,
            () = own => "according to the environment's log".to_owned(),
        };
        Removed {
            node: self.env.node(),
            why,
        }
        .into()
    }
}

/// The advice for the user of a removed node.
#[derive(Debug, thiserror::Error)]
#[error(
    "node {node} is no longer part of its environment and has stopped serving ({why}). \
         Its data directory is useless now: empty it, and let it join as a new node with a new token (clusterd token new --sql-addr, of another node)"
)]
pub struct Removed {
    node: repr::NodeId,
    why: String,
}

/// Whether this node's own state shows that it was removed. While it is still a member of ENV's
/// group, it may be needed to commit the entry that ends its membership.
fn is_gone(env: &Env) -> bool {
    let state = env.storage().view();
    let own = state.members().nodes().get(&env.node());
    let removed = own.is_some_and(|node| node.status == NodeStatus::Removed);
    let members = env.group().status();
    removed && !members.borrow().members.contains_key(&env.node().0)
}
