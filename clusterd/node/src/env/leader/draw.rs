//! Carries requests for numbers of sequences to ENV's leader. Crate `session` holds the numbers.

use super::{Attempt, Env, Failed};
use bytes::Bytes;
use protocol::Kind;
use protocol::sequences::{ClaimedDraw, Draw, DrawAnswer, DrawCall, Drawn};
use raft::{ReadError, VoterConfirmation};
use repr::NodeId;
use repr::error::Result;
use std::pin::pin;

impl Env {
    /// Has the leader answer these draws, each with one result. `here` answers if this node leads.
    pub async fn draw_numbers<F>(&self, draws: &[Draw], here: impl Fn() -> F) -> Result<Vec<Drawn>>
    where
        F: Future<Output = DrawAnswer>,
    {
        let drawn = self.ask_with_quorum(|| self.try_draw(draws, &here)).await;
        // The usual hint is about reads.
        drawn.map_err(|error| error.with_hint("Try again."))
    }

    async fn try_draw<F>(&self, draws: &[Draw], here: &impl Fn() -> F) -> Attempt<Vec<Drawn>>
    where
        F: Future<Output = DrawAnswer>,
    {
        let answer = match self.leader_elsewhere()? {
            None => here().await,
            Some(leader) => self.draw_at(leader, draws).await?,
        };
        match answer {
            DrawAnswer::Drawn(drawn) if drawn.len() == draws.len() => Ok(Ok(drawn)),
            DrawAnswer::Drawn(_) => Err(Failed::not_done("the leader's answer is incomplete")),
            DrawAnswer::Refused { reason } => Err(Failed::not_done(reason)),
        }
    }

    async fn draw_at(&self, leader: NodeId, draws: &[Draw]) -> Result<DrawAnswer, Failed> {
        let call = || {
            let call = DrawCall {
                voted_term: self.group.voted_term(),
                draws: draws.to_vec(),
            };
            Bytes::from(call.encode())
        };
        let claimed = async {
            let bytes = self.ask(leader, Kind::CLAIMED_DRAW, call()).await.ok()?;
            ClaimedDraw::decode(&bytes).ok()?.0
        };
        if let Some(drawn) = self.with_claim(leader, claimed).await {
            return Ok(DrawAnswer::Drawn(drawn));
        }
        self.check_leader(leader)?;
        let bytes = self.ask(leader, Kind::DRAW_NUMBERS, call()).await?;
        DrawAnswer::decode(&bytes).map_err(Failed::not_done)
    }

    /// Confirms with a quorum that this node leads, and waits until it has applied everything that
    /// was committed before this call. `voter`: the requesting node and its voted term, which saves
    /// a request to it.
    pub async fn confirm_lead(&self, voter: Option<(NodeId, u64)>) -> Result<(), ReadError> {
        let witness = voter.map(|(node, term)| VoterConfirmation { node: node.0, term });
        let confirmed = pin!(self.group.read_index_with(witness));
        let confirmed = self.while_confirmed(confirmed).await;
        confirmed.unwrap_or(Err(ReadError::NoQuorum)).map(drop)
    }
}
