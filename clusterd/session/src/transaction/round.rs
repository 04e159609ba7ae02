//! Rounds: single statements that change the same rows run one after another and share one commit.
//!
//! The first statement in a queue ([`crate::adapter::fair`]) requests a read point when all others
//! of the round are already waiting. It runs, and passes its transaction to the next one. Each
//! session runs its own statement, which sees the writes of those before it. The last one commits.
//! No client gets an answer before that: if the commit is rejected, all statements are retried.
//!
//! So if many clients increment one row, a single log entry contains all increments that have
//! arrived since the previous one.

use crate::adapter::fair::{QueuePermit, QueueWaitOutcome};
use crate::transaction::{Transaction, TransactionBlock};
use host::Instant;
use repr::{ShardId, SqlError, Timestamp};
use std::time::Duration;
use tokio::sync::watch;

/// A round commits when it has written more than this: more would not fit into one log entry.
const ROUND_BYTES_MAX: usize = 128 * 1024;

/// A round commits when it has run for longer than this, because its first client is waiting.
const ROUND_TIME_MAX: Duration = Duration::from_millis(10);

/// The shared transaction of a round, passed from one statement to the next.
pub struct Round {
    pub txn: Transaction,
    pub statements: usize,
    /// When the first statement ended. Its waits for the read point and for locks do not count: they
    /// depend on the network, and the other statements share them.
    pub begun: Option<Instant>,
    pub fate: watch::Sender<RoundStatus>,
    pub turn: QueuePermit,
}

/// The state or outcome of a round.
#[derive(Clone, Debug)]
pub enum RoundStatus {
    /// The commit was not sent. If the round is dropped in this state, it never will be.
    Open,
    /// The commit was sent.
    Sent,
    Committed(Timestamp),
    /// Another transaction has changed this table. Nothing was written.
    Conflict(Option<ShardId>),
    /// One of the statements cannot be committed, for example because of a duplicate key, or has to
    /// wait for a lock. Nothing was written. Each statement is retried alone, so that only the
    /// failing one gets the error.
    Refused,
    /// The commit was not sent, its outcome is unknown, or the only statement was rejected. The
    /// error says which.
    Failed(SqlError),
}

impl Round {
    pub fn begin(mut turn: QueuePermit) -> Round {
        turn.admit();
        Round {
            txn: Transaction::new(TransactionBlock::Auto, false),
            statements: 0,
            begun: None,
            fate: watch::Sender::new(RoundStatus::Open),
            turn,
        }
    }

    /// Passes the round to the next statement. Returns it if there is none, or if a limit was
    /// reached: then the caller must commit it.
    pub fn hand_on(self: Box<Self>, now: Instant) -> Option<Box<Round>> {
        let mut round = self;
        let is_long = now.since(*round.begun.get_or_insert(now)) > ROUND_TIME_MAX;
        if is_long || round.txn.writes.bytes() > ROUND_BYTES_MAX {
            return Some(round);
        }
        while let Some(next) = round.turn.call_next() {
            match next.send(QueueWaitOutcome::Next(round)) {
                Ok(()) => return None,
                // That statement was cancelled in the meantime.
                Err(QueueWaitOutcome::Next(back)) => round = back,
                Err(QueueWaitOutcome::First(_)) => unreachable!("it was sent a round"),
            }
        }
        Some(round)
    }
}
