//! Admits new nodes. The decision is made in ENV's log; this node answers the applicant.

use bootstrap::{Admission, Admitted, Applicant, Peer, Refused};
use host::BoxFuture;
use mesh::{EnvironmentId, Generation, NodeName};
use node::env::Env;
use node::membership::keys::KeyManager;
use repr::NodeId;
use state::command::Command;
use state::{NodeOp, NodeStatus, Outcome, State};
use std::sync::Arc;

/// Number of attempts, because another node may be admitted at the same moment and take the id.
const TRIES: usize = 64;

/// Admits nodes that have a token of this environment.
pub(super) struct EnvAdmission {
    pub env: Arc<Env>,
    pub keys: Arc<KeyManager>,
    pub generation: Generation,
}

impl Admission for EnvAdmission {
    fn admit(&self, applicant: Applicant) -> BoxFuture<'static, Result<Admitted, Refused>> {
        let (env, generation) = (Arc::clone(&self.env), self.generation);
        let keys = Arc::clone(&self.keys);
        Box::pin(async move {
            // After this, tokens created on other nodes are known here.
            env.read_index().await.map_err(later)?;
            let node = admit(&env, &applicant).await?;
            answer(&keys, &env.storage().view(), node, generation, &applicant)
        })
    }

    fn wall_us(&self) -> u64 {
        self.env.wall_us()
    }
}

fn later(error: impl std::fmt::Display) -> Refused {
    Refused::Later(format!("the environment cannot decide now: {error}"))
}

/// Admits the applicant as a node and returns its id.
async fn admit(env: &Env, applicant: &Applicant) -> Result<NodeId, Refused> {
    let hash = {
        let state = env.storage().view();
        let mut hashes = state.members().tokens().keys();
        hashes.find(|hash| applicant.knows(hash)).copied()
    };
    let unknown = || Refused::Never("the environment does not know the token".to_owned());
    let hash = hash.ok_or_else(unknown)?;
    let mut reason = String::new();
    for _ in 0..TRIES {
        let state = env.storage().view();
        let known = state
            .members()
            .node_by_key(&applicant.public_key)
            .map(|n| n.id);
        let node = known.unwrap_or_else(|| state.members().next_node_id());
        drop(state);
        let admit = Command::Node(NodeOp::Admit {
            node,
            public_key: applicant.public_key.clone(),
            mesh_addr: applicant.address.clone(),
            token_hash: Some(hash),
            wall_us: env.wall_us(),
        });
        let outcomes = env.propose(&admit).await.map_err(later)?;
        let refused = outcomes.into_iter().find_map(|outcome| match outcome {
            Outcome::Invalid { reason } => Some(reason),
            _ => None,
        });
        match refused {
            None => return Ok(node),
            Some(why) => reason = why,
        }
        let next = env.storage().view().members().next_node_id();
        if known.is_some() || next == node {
            return Err(Refused::Never(reason));
        }
    }
    Err(Refused::Later(reason))
}

/// The answer to an applicant that has been admitted.
fn answer(
    keys: &KeyManager,
    state: &State,
    node: NodeId,
    generation: Generation,
    applicant: &Applicant,
) -> Result<Admitted, Refused> {
    let signer = keys.signer(state).map_err(later)?;
    let environment = EnvironmentId(state.environment());
    let name = NodeName { environment, node };
    let certificate = signer.issue(name, &applicant.public_key);
    let certificate = certificate.map_err(|error| Refused::Never(error.to_string()))?;
    let present = state
        .members()
        .nodes()
        .values()
        .filter(|node| match node.status {
            NodeStatus::Active | NodeStatus::Draining => true,
            NodeStatus::Removed => false,
        });
    let peers = present.map(|node| {
        let peer = Peer {
            address: node.mesh_addr.clone(),
            public_key: node.public_key.clone(),
            certificate: None,
        };
        (node.id, peer)
    });
    Ok(Admitted {
        environment: environment.0,
        generation: generation.number,
        recovery: generation.nonce,
        node,
        authority: state.members().trusted_authorities(),
        certificate,
        founders: false,
        peers: peers.collect(),
    })
}
