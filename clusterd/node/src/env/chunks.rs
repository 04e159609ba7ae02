//! Sends the chunks of a large transaction to the log, several at a time on a slow network.
//!
//! The window of chunks in flight begins at one. It grows while chunks commit within a round trip of
//! the quickest one, and shrinks otherwise. So it covers the link's delay, but builds no long queue
//! in front of other sessions' commits.
//!
//! The state machine ignores a repeated chunk, and refuses one that comes too early. Requests may
//! overtake each other, so the leader puts them back in order (`ChunkOrder`). Where that fails, as
//! after an election, the sender goes back to the refused chunk.

use super::Env;
use futures::stream::{FuturesOrdered, StreamExt};
use host::BoxFuture;
use repr::Feature;
use repr::error::Result;
use state::command::{Token, Write};
use state::{Command, Outcome};
use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Limit on the chunks of one transaction in flight.
const WINDOW_MAX: usize = 32;
/// The leader keeps the chunks of this many transactions in order.
const TRANSACTIONS_MAX: usize = 256;

/// See the module.
pub struct ChunkSender<'a> {
    env: &'a Env,
    /// Chunks that are not staged yet. The first ones are in flight.
    chunks: VecDeque<Arc<Command>>,
    in_flight: FuturesOrdered<BoxFuture<'a, ChunkAnswer>>,
    window: usize,
    window_max: usize,
    quickest: Duration,
}

struct ChunkAnswer {
    outcome: Result<Option<Outcome>>,
    took: Duration,
    /// Whether the chunk was sent before its predecessor was staged.
    was_ahead: bool,
}

impl<'a> ChunkSender<'a> {
    /// `first`: the number of the first chunk.
    pub fn new(env: &'a Env, token: Token, first: u32, chunks: VecDeque<Vec<Write>>) -> Self {
        let command = |(writes, number)| {
            Arc::new(Command::Stage {
                token,
                number,
                writes,
            })
        };
        let is_ordered = env.storage.view().catalog().level.has(Feature::Pipelining);
        ChunkSender {
            env,
            chunks: chunks.into_iter().zip(first..).map(command).collect(),
            in_flight: FuturesOrdered::new(),
            window: 1,
            window_max: if is_ordered { WINDOW_MAX } else { 1 },
            quickest: Duration::MAX,
        }
    }

    /// For a caller that may use the numbers of unstaged chunks for other content: a chunk that was
    /// sent ahead could still arrive, and take its place.
    pub fn send_one_at_a_time(&mut self) {
        self.window_max = 1;
    }

    /// Stages the next chunk, and returns its outcome, if it has one. `None` after the last chunk.
    pub async fn stage_next(&mut self) -> Option<Result<Option<Outcome>>> {
        loop {
            self.fill_window();
            let ChunkAnswer {
                outcome,
                took,
                was_ahead,
            } = self.in_flight.next().await?;
            if was_ahead && matches!(outcome, Ok(Some(Outcome::Invalid { .. }))) {
                (self.in_flight, self.window) = (FuturesOrdered::new(), 1);
                continue;
            }
            if outcome.is_ok() {
                self.chunks.pop_front();
                self.adapt_window(took);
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
        for chunk in self
            .chunks
            .iter()
            .take(self.window)
            .skip(self.in_flight.len())
        {
            let (env, chunk, was_ahead) = (self.env, Arc::clone(chunk), !self.in_flight.is_empty());
            self.in_flight.push_back(Box::pin(async move {
                let sent = env.host.clock.now();
                let outcomes = env.propose(&chunk).await;
                ChunkAnswer {
                    outcome: outcomes.map(|outcomes| outcomes.into_iter().next()),
                    took: env.host.clock.now().since(sent),
                    was_ahead,
                }
            }));
        }
    }

    fn adapt_window(&mut self, took: Duration) {
        self.quickest = self.quickest.min(took);
        let queued = took - self.quickest;
        let has_room = self
            .env
            .long_round_trip()
            .is_some_and(|round_trip| queued < round_trip);
        let window = if has_room {
            self.window + 1
        } else {
            self.window - 1
        };
        self.window = window.clamp(1, self.window_max);
    }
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
        // The first poll puts the proposal into the queue of the Raft group.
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
