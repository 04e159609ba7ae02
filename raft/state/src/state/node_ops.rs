//! Applies commands about nodes and placements, with their effects on sessions, parts and holds.

use std::sync::Arc;

use catalog::session::Gateway;
use repr::{ClusterId, NodeId};

use super::State;
use super::members::{Candidate, Refusal};
use crate::command::{NodeOp, Outcome};
use crate::node::{NodeStatus, Placement, ProcessNodes};

/// How far a clock may be ahead of the last timestamp; anything beyond is ignored. While there are
/// no writes, time advances about once a second.
const CLOCK_LEAD_MAX_US: u64 = 2_000_000;

impl State {
    /// The time for checking tokens, on a node whose clock says `wall_us`. It is at least the last
    /// timestamp and at most slightly later, whatever the clock says. The expiry of a token is both
    /// set and checked by this time.
    pub fn time_by(&self, wall_us: u64) -> u64 {
        wall_us.clamp(self.last_ts, self.last_ts.saturating_add(CLOCK_LEAD_MAX_US))
    }

    pub(super) fn node_op(&mut self, op: &NodeOp) -> Outcome {
        let done = match op {
            NodeOp::Admit {
                node,
                public_key,
                mesh_addr,
                token_hash,
                wall_us,
            } => self.members.admit(Candidate {
                node: *node,
                public_key,
                mesh_addr,
                token_hash: token_hash.as_ref(),
                now_us: self.time_by(*wall_us),
            }),
            NodeOp::Started {
                node,
                incarnation,
                mesh_addr,
                sql_addr,
                http_addr,
                version,
            } => self.members.node_started(*node, |node| {
                node.incarnation = *incarnation;
                node.mesh_addr.clone_from(mesh_addr);
                node.sql_addr.clone_from(sql_addr);
                node.http_addr.clone_from(http_addr);
                node.version.clone_from(version);
            }),
            NodeOp::SetLocation {
                gateway,
                zone,
                prefers_leader,
            } => self
                .members
                .set_location(*gateway, zone.as_deref(), *prefers_leader),
            NodeOp::SetStatus { node, status } => self.set_node_status(*node, *status),
            NodeOp::Token { hash, expires_us } => {
                self.members.add_token(*hash, *expires_us, self.last_ts)
            }
            NodeOp::RevokeToken { hash } => {
                self.members.revoke_token(hash, self.last_ts);
                Ok(())
            }
            NodeOp::RemoveIfCopied { node } if self.has_only_copy(*node) => Err(format!(
                "node {} has the only copy of rows that were just written; try again",
                node.0
            )),
            NodeOp::RemoveIfCopied { node } => self.set_node_status(*node, NodeStatus::Removed),
            NodeOp::ServiceToken {
                service,
                hash,
                expires_us,
            } => self.members.set_service_token(
                &self.catalog,
                *service,
                *hash,
                *expires_us,
                self.last_ts,
            ),
            NodeOp::ServiceProblem { service, problem } => {
                self.members
                    .set_service_problem(&self.catalog, *service, problem.clone())
            }
        };
        match done {
            Ok(()) => Outcome::Committed { ts: self.last_ts },
            Err(reason) => Outcome::Invalid { reason },
        }
    }

    fn set_node_status(&mut self, id: NodeId, status: NodeStatus) -> Result<(), Refusal> {
        let has_changed = self.members.set_status(id, status)?;
        if has_changed && status == NodeStatus::Removed {
            self.end_gateways_before(Gateway {
                node: id,
                incarnation: u64::MAX,
            });
            self.members.forget_keys_of(id);
            self.members.forget_location_of(id);
            Arc::make_mut(&mut self.manifest.rules).full.remove(&id);
        }
        Ok(())
    }

    pub(super) fn place(&mut self, id: ClusterId, placement: &Placement, processes: &ProcessNodes) {
        if let Some(incarnation) = self.members.place(&self.catalog, id, placement, processes) {
            self.holds.set_incarnation(id, incarnation);
        }
    }
}
