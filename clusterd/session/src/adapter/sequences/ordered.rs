//! Draws the numbers of ordered sequences at ENV's leader, for the sessions of all nodes.
//!
//! A number is larger than all that were returned before its request began, because:
//! - the leader confirms with a quorum that it leads after the request has arrived, so its state
//!   has every reservation from which a number was returned;
//! - it draws only from a range after which no other node has reserved one
//!   (`ReservedRanges::forget_overtaken`).
//!
//! Requests share rounds, as those for read points do. A round in progress admits no more
//! statements: its confirmation may be older than a number that they have to exceed.

use super::{NumbersReply, ReserveError, Sequences};
use bytes::Bytes;
use fault_injection::Bug;
use host::metrics::{COUNT_BUCKETS, Histogram, histogram};
use mesh::{Refusal, Request};
use parking_lot::Mutex;
use protocol::sequences::{ClaimedDraw, Draw, DrawAnswer, DrawCall, Drawn};
use repr::error::Result;
use repr::{NodeId, SqlError};
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::oneshot;

/// A round takes no more statements once it has this many draws, which limits its messages.
const ROUND_DRAWS_MAX: usize = 4096;
/// A draw gets numbers of at most this many ranges. Only a sequence that cycles, or is about to
/// end, needs more; the statement then draws again.
const DRAW_RANGES_MAX: usize = 4;

/// The statements of this node that wait for numbers.
pub(super) struct DrawRounds {
    queue: Mutex<DrawQueue>,
    batch_size: Histogram,
}

#[derive(Default)]
struct DrawQueue {
    waiting: VecDeque<Waiter>,
    /// Whether a task runs rounds. It ends when no statement waits.
    is_served: bool,
}

struct Waiter {
    draws: Vec<Draw>,
    reply: oneshot::Sender<Result<Vec<Drawn>>>,
}

impl DrawRounds {
    pub(super) fn new() -> DrawRounds {
        DrawRounds {
            queue: Mutex::default(),
            batch_size: histogram(
                "clusterd_sequence_draw_batch_size",
                "Statements that shared one request to ENV's leader for numbers of sequences.",
                COUNT_BUCKETS,
            ),
        }
    }

    /// The statements of the next round. `None`: the calling task has to end.
    fn next_round(&self) -> Option<Vec<Waiter>> {
        let mut queue = self.queue.lock();
        let (mut members, mut draws) = (vec![], 0);
        while draws < ROUND_DRAWS_MAX
            && let Some(waiter) = queue.waiting.pop_front()
        {
            // A cancelled statement needs no numbers.
            if !waiter.reply.is_closed() {
                draws += waiter.draws.len();
                members.push(waiter);
            }
        }
        queue.is_served = !members.is_empty();
        queue.is_served.then_some(members)
    }
}

/// The gateway's side.
impl Sequences {
    /// Draws numbers at ENV's leader in one round, with one result for each draw.
    pub async fn draw(self: &Arc<Self>, draws: Vec<Draw>) -> Result<Vec<Drawn>> {
        let (reply, answer) = oneshot::channel();
        let was_served = {
            let mut queue = self.rounds.queue.lock();
            queue.waiting.push_back(Waiter { draws, reply });
            std::mem::replace(&mut queue.is_served, true)
        };
        if !was_served {
            let rounds = Box::pin(Arc::clone(self).run_rounds());
            drop(self.host.spawn.spawn("sequence-draws", rounds));
        }
        answer.await.unwrap_or_else(|_| Err(SqlError::shutdown()))
    }

    async fn run_rounds(self: Arc<Self>) {
        // The scheduler runs a new task before the sessions that are ready, too. Let them join the
        // first round.
        tokio::task::yield_now().await;
        while let Some(members) = self.rounds.next_round() {
            self.rounds.batch_size.observe(members.len() as f64);
            let draws = members.iter().flat_map(|member| &member.draws);
            let draws: Vec<Draw> = draws.copied().collect();
            let here = || self.answer_draws(&draws, None);
            let drawn = self.env.draw_numbers(&draws, here).await;
            let mut drawn = drawn.map(Vec::into_iter);
            for Waiter { draws, reply } in members {
                let own = match &mut drawn {
                    Ok(drawn) => Ok(drawn.take(draws.len()).collect()),
                    Err(error) => Err(error.clone()),
                };
                // The statement may have been cancelled.
                let _ = reply.send(own);
            }
        }
    }
}

/// The leader's side.
impl Sequences {
    pub(super) async fn serve_draws(self: Arc<Self>, request: Request) -> Result<Bytes, Refusal> {
        let DrawCall { voted_term, draws } = DrawCall::decode(&request.body)
            .map_err(|error| Refusal::Malformed(error.to_string()))?;
        let voter = Some((request.from.node, voted_term));
        Ok(self.answer_draws(&draws, voter).await.encode().into())
    }

    /// The gateway confirms this leader itself, and otherwise skips the numbers.
    pub(super) async fn serve_claimed_draws(
        self: Arc<Self>,
        request: Request,
    ) -> Result<Bytes, Refusal> {
        let call = DrawCall::decode(&request.body)
            .map_err(|error| Refusal::Malformed(error.to_string()))?;
        let claimed = async {
            let claim = self.env.claim_lead()?;
            self.env.wait_applied(claim.index).await.ok()?;
            Some((claim, self.draw_all(&call.draws).await.ok()?))
        };
        Ok(ClaimedDraw(claimed.await).encode().into())
    }

    async fn answer_draws(
        self: &Arc<Self>,
        draws: &[Draw],
        voter: Option<(NodeId, u64)>,
    ) -> DrawAnswer {
        if !Bug::DrawWithoutQuorum.is_active()
            && let Err(error) = self.env.confirm_lead(voter).await
        {
            let reason = error.to_string();
            return DrawAnswer::Refused { reason };
        }
        match self.draw_all(draws).await {
            Ok(results) => DrawAnswer::Drawn(results),
            Err(reason) => DrawAnswer::Refused { reason },
        }
    }

    async fn draw_all(self: &Arc<Self>, draws: &[Draw]) -> Result<Vec<Drawn>, String> {
        let mut results = Vec::with_capacity(draws.len());
        for draw in draws {
            results.push(self.draw_here(*draw).await?);
        }
        Ok(results)
    }

    /// # Errors
    /// The reason why no range could be reserved.
    async fn draw_here(self: &Arc<Self>, (id, mut wanted): Draw) -> Result<Drawn, String> {
        let mut ranges = vec![];
        loop {
            let reservation = match self.take_here(&self.env.storage().view(), id, wanted) {
                NumbersReply::Numbers(numbers) => {
                    wanted = wanted.saturating_sub(numbers.count);
                    ranges.push(numbers);
                    if wanted == 0 || ranges.len() == DRAW_RANGES_MAX {
                        return Ok(Drawn::Numbers(ranges));
                    }
                    continue;
                }
                NumbersReply::Soon(reservation) => reservation,
                NumbersReply::Dropped => return Ok(Drawn::Dropped),
            };
            match reservation.done().await {
                Ok(reserved) if reserved.count > 0 => {}
                Ok(_) if ranges.is_empty() => return Ok(Drawn::Exhausted),
                Ok(_) => return Ok(Drawn::Numbers(ranges)),
                Err(ReserveError::Dropped) => return Ok(Drawn::Dropped),
                Err(ReserveError::Failed(error)) => return Err(error.message.clone()),
            }
            // Otherwise this node and the next leader would overtake each other's ranges.
            if !self.env.group().is_leader() {
                return Err("the leader has changed".to_owned());
            }
        }
    }
}
