//! Sends the chunks of a large transaction to the log, several at a time on a slow network.
//!
//! The chunks wait in the [queue](super::commit) of their CLUSTER. A sender keeps one more there than
//! the window lets through, so the transactions of one CLUSTER take turns.
//!
//! The state machine ignores a repeated chunk, and refuses one that comes too early. Requests may
//! overtake each other, so the leader puts them back in order (`ChunkOrder`). Where that fails, as
//! after an election, the sender goes back to the refused chunk.

use super::Env;
use super::commit::Committer;
use fault_injection::Bug;
use futures::stream::{FuturesOrdered, StreamExt};
use host::BoxFuture;
use repr::error::Result;
use repr::{ClusterId, Feature};
use state::command::{Token, Write};
use state::{Command, Outcome};
use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use tokio::sync::watch;

/// The leader keeps the chunks of this many transactions in order.
const TRANSACTIONS_MAX: usize = 256;

/// See the module.
pub struct ChunkSender<'a> {
    committer: &'a Committer,
    cluster: Option<ClusterId>,
    /// Chunks that are not staged yet. The first ones are in flight.
    chunks: VecDeque<Arc<Command>>,
    in_flight: FuturesOrdered<BoxFuture<'a, ChunkAnswer>>,
    may_send_ahead: bool,
    /// Whether a chunk has been refused for coming too early, and is yet to be staged.
    is_going_back: bool,
}

struct ChunkAnswer {
    outcome: Result<Option<Outcome>>,
    /// Whether the chunk was sent before its predecessor was staged.
    was_ahead: bool,
}

impl<'a> ChunkSender<'a> {
    /// `first`: the number of the first chunk.
    pub fn new(
        committer: &'a Committer,
        cluster: Option<ClusterId>,
        token: Token,
        first: u32,
        chunks: VecDeque<Vec<Write>>,
    ) -> Self {
        let command = |(writes, number)| {
            Arc::new(Command::Stage {
                token,
                number,
                writes,
            })
        };
        ChunkSender {
            committer,
            cluster,
            chunks: chunks.into_iter().zip(first..).map(command).collect(),
            in_flight: FuturesOrdered::new(),
            may_send_ahead: committer.env().has_feature(Feature::Pipelining),
            is_going_back: false,
        }
    }

    /// For a caller that may use the numbers of unstaged chunks for other content: a chunk that was
    /// sent ahead could still arrive, and take its place.
    pub fn send_one_at_a_time(&mut self) {
        self.may_send_ahead = false;
    }

    /// Stages the next chunk, and returns its outcome, if it has one. `None` after the last chunk.
    pub async fn stage_next(&mut self) -> Option<Result<Option<Outcome>>> {
        loop {
            self.fill_window();
            let ChunkAnswer { outcome, was_ahead } = self.in_flight.next().await?;
            if was_ahead && matches!(outcome, Ok(Some(Outcome::Invalid { .. }))) {
                (self.in_flight, self.is_going_back) = (FuturesOrdered::new(), true);
                continue;
            }
            if outcome.is_ok() {
                self.chunks.pop_front();
                self.is_going_back = false;
            }
            return Some(outcome);
        }
    }

    /// The writes of the chunk that has failed, and of all later ones.
    pub fn into_unstaged(self) -> Vec<Write> {
        drop(self.in_flight);
        let mut unstaged = vec![];
        for chunk in self.chunks {
            if let Command::Stage { writes, .. } = Arc::unwrap_or_clone(chunk) {
                unstaged.extend(writes);
            }
        }
        unstaged
    }

    fn fill_window(&mut self) {
        let (committer, cluster) = (self.committer, self.cluster);
        let count = match (self.may_send_ahead, self.is_going_back) {
            (true, false) if Bug::ChunksBypassQueues.is_active() => self.chunks.len(),
            (true, false) => committer.window_chunks() + 1,
            (false, _) | (_, true) => 1,
        };
        for chunk in self.chunks.iter().take(count).skip(self.in_flight.len()) {
            let (chunk, was_ahead) = (Arc::clone(chunk), !self.in_flight.is_empty());
            self.in_flight.push_back(Box::pin(async move {
                let outcome = stage(committer, cluster, &chunk).await;
                ChunkAnswer { outcome, was_ahead }
            }));
        }
    }
}

/// Sends one chunk of a transaction, and waits until this node has applied it.
pub async fn stage(
    committer: &Committer,
    cluster: Option<ClusterId>,
    chunk: &Command,
) -> Result<Option<Outcome>> {
    let env = committer.env();
    env.check_command(chunk)?;
    let applied = committer.stage(cluster, env.encode(chunk)?, true).await?;
    env.wait_applied(applied.index).await?;
    Ok(applied.outcomes.into_iter().next())
}

/// The last chunk that the leader has proposed, for each recent transaction of another gateway.
#[derive(Default)]
pub(super) struct ChunkOrder(watch::Sender<VecDeque<(Token, u32)>>);

impl ChunkOrder {
    /// Runs the proposal of a chunk after that of its predecessor has begun.
    pub async fn in_turn<T>(
        &self,
        env: &Env,
        token: Token,
        number: u32,
        proposal: impl Future<Output = T>,
    ) -> T {
        let is_behind = |(of, last): &(Token, u32)| *of == token && last.saturating_add(1) < number;
        let mut proposed = self.0.subscribe();
        let turn = async { drop(proposed.wait_for(|all| !all.iter().any(is_behind)).await) };
        host::within(&*env.host.clock, env.patience(), turn).await;
        // The first poll puts the proposal into the queue of its CLUSTER.
        let mut proposal = pin!(proposal);
        let begun = futures::poll!(proposal.as_mut());
        self.0.send_modify(|all| {
            all.retain(|(of, _)| of.session != token.session);
            all.truncate(TRANSACTIONS_MAX - 1);
            all.push_front((token, number));
        });
        match begun {
            std::task::Poll::Ready(answer) => answer,
            std::task::Poll::Pending => proposal.await,
        }
    }
}
