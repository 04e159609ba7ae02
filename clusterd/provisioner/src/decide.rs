//! The inputs and the result of a decision.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bootstrap::Token;
use catalog::logins::TokenHash;
use orchestrator::{CoreChange, Listing, Service, ServiceId, TokenText};
use repr::NodeId;
use state::{Command, NodeOp, NodeStatus, State};

use crate::{pool, slots};

/// The leader's observations of the nodes, which are not in the replicated state.
#[derive(Clone, Debug, Default)]
pub struct Health {
    /// The members of ENV's group that answer.
    pub answering: BTreeSet<NodeId>,
    /// The other members, and for how long they have been silent.
    pub silent: BTreeMap<NodeId, Duration>,
    /// The node for which DROP NODE is running.
    pub dropping: Option<NodeId>,
    /// Why it has last failed.
    pub drop_error: Option<String>,
}

impl Health {
    pub(crate) fn is_silent_for(&self, node: NodeId, time: Duration) -> bool {
        self.silent.get(&node).is_some_and(|silent| *silent >= time)
    }

    /// Whether a Raft group may still need the node, even if it was removed.
    pub(crate) fn is_member(&self, node: NodeId) -> bool {
        self.answering.contains(&node)
            || self.silent.contains_key(&node)
            || self.dropping == Some(node)
    }
}

pub(crate) struct Observation<'a> {
    pub state: &'a State,
    /// Newer than the state. An error says why there is none.
    pub listing: Result<&'a Listing, &'a String>,
    pub health: &'a Health,
    /// Why services could not be applied in the last round.
    pub errors: &'a BTreeMap<ServiceId, String>,
}

#[derive(Debug)]
pub(crate) enum Step {
    Propose(Command),
    Apply(Service),
    /// Commits a token, then applies the service with it.
    InviteService(Service),
    Delete(ServiceId),
    /// Commits a token, then gives it to the slot.
    InviteSlot(String),
    ChangeCore(CoreChange),
    /// DROP NODE, with all its checks and waits.
    DropNode(NodeId),
}

impl Step {
    pub fn set_status(node: NodeId, status: NodeStatus) -> Step {
        Step::Propose(Command::Node(NodeOp::SetStatus { node, status }))
    }
}

/// The next steps. They do not depend on each other, so any of them may fail.
pub(crate) fn decide(observed: &Observation<'_>) -> Vec<Step> {
    let core = observed
        .listing
        .ok()
        .and_then(|listing| listing.core.as_ref());
    let mut steps = core.map_or(vec![], |core| {
        slots::steps(core, observed.state, observed.health)
    });
    steps.extend(pool::steps(observed));
    steps
}

/// The hash of a token, if it would admit a node now.
pub(crate) fn usable_hash(state: &State, token: &TokenText) -> Option<TokenHash> {
    let Ok(Token::Join { authority, secret }) = token.0.parse() else {
        return None;
    };
    let known = state.members().tokens().get(&secret.hash())?;
    let is_current = mesh::join::sha256(state.members().authority_certificate()?) == authority;
    (is_current && known.used_by.is_none() && known.expires_us > state.last_ts())
        .then(|| secret.hash())
}
