//! Decides about core nodes. A node belongs to the slot whose address it advertises.
//!
//! A slot is offered a token whenever it has no node that answers. A node with data ignores it. So
//! if the token is used, the volume was lost, and the older node of the slot can be dropped.
//!
//! A volume is marked with the node that answers from it, and is deleted only when that node was
//! removed. The mark has the generation, so the volumes of nodes that `clusterd recover` has given
//! up are kept. So is that of a node which is removed in the seconds between its join and the mark.

use std::time::Duration;

use controller::placement::PATIENCE;
use orchestrator::{Core, CoreChange, CoreStatus, Slot, SlotTarget};
use repr::Feature;
use repr::NodeId;
use state::state::COPIES;
use state::{Command, NodeOp};
use state::{Node, NodeStatus, State};

use crate::decide::{Health, Step, usable_hash};

/// A node that is silent for less may just be busy.
const INVITE_AFTER: Duration = Duration::from_secs(5);
/// When all slots are stopped at once, the leader has stopped before this time is over.
const DROP_STOPPED_AFTER: Duration = Duration::from_secs(30);
/// In the mark of a volume whose node the leader drains, as opposed to a user.
const DECOMMISSIONING: &str = ".decommissioning";

pub(crate) fn steps(core: &Core, state: &State, health: &Health) -> Vec<Step> {
    let (mut steps, mut surplus, mut members) = (vec![], vec![], vec![]);
    let is_up = |slot: &Slot| {
        state.members().core_nodes().any(|node| {
            slot.addresses.contains(&node.mesh_addr) && health.answering.contains(&node.id)
        })
    };
    let down = core
        .slots
        .iter()
        .find(|(_, slot)| slot.target == SlotTarget::Run && !is_up(slot));
    let shrinks = core
        .slots
        .values()
        .any(|slot| slot.target == SlotTarget::Decommission);
    let obstacle = down
        .filter(|_| shrinks)
        .map(|(name, _)| format!("{name} is to stay, but does not answer"));
    for (name, slot) in &core.slots {
        let nodes = state
            .members()
            .nodes()
            .values()
            .filter(|node| slot.addresses.contains(&node.mesh_addr));
        let view = SlotView {
            name,
            slot,
            state,
            health,
            may_shrink: down.is_none(),
            nodes: nodes.map(|node| &**node).collect(),
        };
        steps.extend(
            [view.token_step(), view.node_step(), view.volume_step()]
                .into_iter()
                .flatten(),
        );
        surplus.extend(view.surplus_nodes());
        members.extend(view.has_member().then(|| name.clone()));
    }
    let authority = state.members().keys().server.as_ref();
    let status = CoreStatus {
        members,
        problem: obstacle.or(health.drop_error.clone().filter(|_| !surplus.is_empty())),
        authority_pem: authority
            .map(|of| mesh::ca::certificate_to_pem(&of.certificate))
            .unwrap_or_default(),
    };
    if core.published.as_ref() != Some(&status) {
        steps.push(Step::ChangeCore(CoreChange::Publish(status)));
    }
    // One at a time, because the user may withdraw the request meanwhile.
    steps.extend(
        surplus
            .pop()
            .filter(|_| health.dropping.is_none())
            .map(Step::DropNode),
    );
    steps
}

/// Whether a slot waits for something that no change of the state announces.
pub(crate) fn is_pending(slot: &Slot) -> bool {
    slot.token.is_some() || slot.target == SlotTarget::Decommission
}

struct SlotView<'a> {
    name: &'a String,
    slot: &'a Slot,
    state: &'a State,
    health: &'a Health,
    /// All slots that stay have a node that answers.
    may_shrink: bool,
    /// All that it ever had, the newest last.
    nodes: Vec<&'a Node>,
}

impl SlotView<'_> {
    fn token_step(&self) -> Option<Step> {
        let wants_token = self.slot.target == SlotTarget::Run
            && match self.current() {
                None => !self.is_volume_abandoned(),
                Some(node) if self.answers(node) => false,
                // Until its first start it may need the token with which it was admitted.
                Some(node) => {
                    let patience = if node.incarnation == 0 {
                        PATIENCE
                    } else {
                        INVITE_AFTER
                    };
                    if !self.health.is_silent_for(node.id, patience) {
                        return None;
                    }
                    true
                }
            };
        match &self.slot.token {
            Some(token) if wants_token && usable_hash(self.state, token).is_some() => None,
            // An open token would hold up the new authority.
            _ if wants_token => (!self.state.members().authority_is_due(self.state.last_ts()))
                .then(|| Step::InviteSlot(self.name.clone())),
            // The token is revoked first, because only the slot tells which one it is.
            Some(token) => Some(match usable_hash(self.state, token) {
                Some(hash) if self.state.catalog().level.has(Feature::TokenRevocation) => {
                    Step::Propose(Command::Node(NodeOp::RevokeToken { hash }))
                }
                Some(_) | None => Step::ChangeCore(CoreChange::SetToken {
                    slot: self.name.clone(),
                    token: None,
                }),
            }),
            None => None,
        }
    }

    /// Marks the volume, and drains the node. The mark lets any leader undo that if the user does.
    fn node_step(&self) -> Option<Step> {
        let node = self.current().filter(|node| self.answers(node))?;
        let volume = self.slot.volume.as_ref()?;
        let running = self.owner(node.id);
        let leaving = format!("{running}{DECOMMISSIONING}");
        let is_draining = node.status == NodeStatus::Draining;
        let mark = |owner: String| {
            (volume.owner.as_ref() != Some(&owner)).then(|| {
                Step::ChangeCore(CoreChange::SetVolumeOwner {
                    slot: self.name.clone(),
                    uid: volume.uid.clone(),
                    owner,
                })
            })
        };
        match self.slot.target {
            SlotTarget::Run if is_draining && volume.owner.as_ref() == Some(&leaving) => {
                Some(Step::set_status(node.id, NodeStatus::Active))
            }
            SlotTarget::Run => mark(running),
            SlotTarget::Decommission => mark(leaving).or_else(|| {
                (self.may_shrink && !is_draining)
                    .then(|| Step::set_status(node.id, NodeStatus::Draining))
            }),
            SlotTarget::Stopped => None,
        }
    }

    fn volume_step(&self) -> Option<Step> {
        let is_unused = self.slot.target != SlotTarget::Decommission
            && self.slot.token.is_none()
            && !self.has_member();
        let volume =
            self.slot.volume.as_ref().filter(|_| {
                is_unused && self.is_volume_abandoned() && self.are_parts_replicated()
            })?;
        Some(Step::ChangeCore(CoreChange::DeleteVolume {
            slot: self.name.clone(),
            uid: volume.uid.clone(),
        }))
    }

    fn surplus_nodes(&self) -> impl Iterator<Item = NodeId> {
        let is_surplus = |node: &&Node| {
            let is_down = self.health.is_silent_for(node.id, DROP_STOPPED_AFTER);
            match self.slot.target {
                SlotTarget::Run => {
                    !self.answers(node) && self.current().is_some_and(|newer| self.answers(newer))
                }
                SlotTarget::Decommission => {
                    is_down || self.may_shrink && node.status == NodeStatus::Draining
                }
                SlotTarget::Stopped => is_down,
            }
        };
        self.present().filter(is_surplus).map(|node| node.id)
    }

    fn present(&self) -> impl Iterator<Item = &Node> {
        self.nodes
            .iter()
            .copied()
            .filter(|node| node.status != NodeStatus::Removed)
    }

    fn current(&self) -> Option<&Node> {
        self.present().last()
    }

    fn answers(&self, node: &Node) -> bool {
        self.health.answering.contains(&node.id)
    }

    fn has_member(&self) -> bool {
        self.current().is_some() || self.nodes.iter().any(|node| self.health.is_member(node.id))
    }

    /// A silent node is removed if its parts have one other copy, which may be damaged.
    fn are_parts_replicated(&self) -> bool {
        let copies = self.state.members().active_core_nodes().count().min(COPIES);
        let parts = self.state.parts().values();
        let mut own = parts.filter(|part| {
            self.nodes
                .iter()
                .any(|node| part.holders.contains(&node.id))
        });
        own.all(|part| self.state.live_holders(part).count() >= copies)
    }

    /// Whether the volume is marked with a removed node.
    fn is_volume_abandoned(&self) -> bool {
        let mark = self
            .slot
            .volume
            .as_ref()
            .and_then(|volume| volume.owner.as_deref())
            .unwrap_or_default();
        let owner = mark.trim_end_matches(DECOMMISSIONING);
        self.nodes
            .iter()
            .any(|node| node.status == NodeStatus::Removed && self.owner(node.id) == owner)
    }

    fn owner(&self, node: NodeId) -> String {
        format!(
            "{:032x}.{}.{}",
            self.state.environment(),
            self.state.generation(),
            node.0
        )
    }
}
