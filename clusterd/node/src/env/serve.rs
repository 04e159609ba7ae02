//! Answers requests of other nodes while this node leads ENV.

use super::Env;
use super::leader::Applied;
use crate::env::commit::Committer;
use crate::outcome;
use bytes::Bytes;
use host::BoxFuture;
use mesh::{Refusal, Request};
use protocol::{ClaimAnswer, Kind, Lane, ProposeAnswer, ReadPointAnswer, ReadPointCall};
use raft::{ProposeError, ReadError, VoterConfirmation};
use repr::error::ErrorKind;
use repr::{ClusterId, NodeId};
use state::Command;
use std::pin::pin;
use std::sync::Arc;

type Answer = BoxFuture<'static, Result<Bytes, Refusal>>;

impl Env {
    /// From now on, transactions of other gateways share log entries with those of this node's
    /// sessions.
    pub fn share_commits(&self, committer: Committer) {
        // There is only one committer per process.
        let _ = self.committer.set(committer);
    }

    /// Registers the handlers for proposals, read points and locks of other nodes.
    pub fn serve(self: &Arc<Self>) {
        let env = Arc::clone(self);
        let propose = move |request: Request| -> Answer {
            let env = Arc::clone(&env);
            Box::pin(async move {
                let answer = env.answer_proposal(None, request.body).await?;
                Ok(Bytes::from(answer.encode()))
            })
        };
        let env = Arc::clone(self);
        let propose_for = move |request: Request| -> Answer {
            let env = Arc::clone(&env);
            Box::pin(async move {
                let (command, cluster) =
                    protocol::split_cluster(&request.body).ok_or_else(|| {
                        Refusal::Malformed("the proposal names no cluster".to_owned())
                    })?;
                let answer = env.answer_proposal(Some(cluster), command).await?;
                Ok(Bytes::from(answer.encode()))
            })
        };
        let env = Arc::clone(self);
        let read = move |request: Request| -> Answer {
            let env = Arc::clone(&env);
            Box::pin(async move {
                let witness = witness_of(&request)?;
                Ok(Bytes::from(env.answer_reader(witness).await.encode()))
            })
        };
        let env = Arc::clone(self);
        let claim = move |_: Request| -> Answer {
            let answer = Bytes::from(ClaimAnswer(env.claim_lead()).encode());
            Box::pin(std::future::ready(Ok(answer)))
        };
        let transport = &self.transport;
        transport.serve_calls(Lane::Control, Kind::LEAD_CLAIM, Arc::new(claim));
        transport.serve_calls(Lane::Control, Kind::PROPOSE, Arc::new(propose));
        transport.serve_calls(
            Lane::Control,
            Kind::PROPOSE_FOR_CLUSTER,
            Arc::new(propose_for),
        );
        transport.serve_calls(Lane::Control, Kind::READ_POINT, Arc::new(read));
        super::locks::serve(self);
        super::new_keys::serve(self);
        super::transfer::serve(self);
    }

    async fn answer_proposal(
        &self,
        cluster: Option<ClusterId>,
        body: Bytes,
    ) -> Result<ProposeAnswer, Refusal> {
        if !self.group.is_leader() {
            let leader = self.leader();
            return Ok(ProposeAnswer::NotLeader { leader });
        }
        let (bytes, limit) = (body.len() as u64, self.group.payload_bytes_max() as u64);
        if bytes > limit {
            return Ok(ProposeAnswer::TooLarge { bytes, limit });
        }
        // Every node must be able to decode the log, so commands that do not decode are refused.
        let command =
            Command::decode(&body).map_err(|error| Refusal::Malformed(error.to_string()))?;
        Ok(match (command, self.committer.get()) {
            // The committer checks by itself which transactions increase the data.
            (Command::Batch(batch), Some(committer)) => {
                answer_of(committer.commit_many(cluster, batch.txns, body.len()).await)
            }
            (command, _) if self.check_command(&command).is_err() => ProposeAnswer::DiskFull,
            (Command::Stage { token, number, .. }, Some(committer)) => {
                let staged = committer.stage(cluster, body, false);
                answer_of(self.chunk_order.in_turn(self, token, number, staged).await)
            }
            (Command::StageDeletes { .. }, Some(committer)) => {
                answer_of(committer.stage(cluster, body, false).await)
            }
            (_, _) => self.answer_command(body).await,
        })
    }

    async fn answer_command(&self, body: Bytes) -> ProposeAnswer {
        let Some(done) = self.while_confirmed(pin!(self.group.propose(body))).await else {
            let reason = "no quorum confirms the entry".to_owned();
            return ProposeAnswer::Unknown { reason };
        };
        match done {
            Ok(done) => ProposeAnswer::Applied {
                index: done.pos.index,
                outcomes: done.response.outcomes,
            },
            Err(ProposeError::NotLeader { leader }) => ProposeAnswer::NotLeader {
                leader: leader.map(NodeId),
            },
            Err(ProposeError::TooLarge { bytes, limit }) => ProposeAnswer::TooLarge {
                bytes: bytes as u64,
                limit: limit as u64,
            },
            Err(ProposeError::Unknown { reason }) => ProposeAnswer::Unknown { reason },
            Err(ProposeError::Closed) => ProposeAnswer::Stopping,
        }
    }

    async fn answer_reader(&self, witness: Option<VoterConfirmation>) -> ReadPointAnswer {
        let position = pin!(self.group.read_position(witness));
        let confirmed = self.while_confirmed(position).await;
        match confirmed.unwrap_or(Err(ReadError::NoQuorum)) {
            Ok(pos) => ReadPointAnswer::At { index: pos.index },
            Err(ReadError::NotLeader { leader }) => ReadPointAnswer::NotLeader {
                leader: leader.map(NodeId),
            },
            Err(ReadError::NoQuorum) => ReadPointAnswer::NoQuorum,
            Err(ReadError::Closed { .. }) => ReadPointAnswer::Stopping,
        }
    }
}

/// The vote that a gateway reports; none if it runs a version that sends an empty body.
fn witness_of(request: &Request) -> Result<Option<VoterConfirmation>, Refusal> {
    if request.body.is_empty() {
        return Ok(None);
    }
    let ReadPointCall { voted_term } = ReadPointCall::decode(&request.body)
        .map_err(|error| Refusal::Malformed(error.to_string()))?;
    Ok(Some(VoterConfirmation {
        node: request.from.node.0,
        term: voted_term,
    }))
}

/// The answer to a request that has passed the committer. If this node has lost its leadership
/// meanwhile, it has forwarded the request; the gateway may also retry there, with the same tokens.
fn answer_of(committed: repr::error::Result<Applied>) -> ProposeAnswer {
    match committed {
        Ok(Applied {
            index, outcomes, ..
        }) => ProposeAnswer::Applied { index, outcomes },
        // Both are definite: nothing was proposed.
        Err(error) if error.kind().is_no_space() => ProposeAnswer::DiskFull,
        Err(error) if error.kind() == ErrorKind::Unreachable => {
            ProposeAnswer::NotLeader { leader: None }
        }
        Err(error) => ProposeAnswer::Unknown {
            reason: outcome::last_attempt(&error).to_owned(),
        },
    }
}
