//! Rounds: single statements that change the same rows run one after another and share one commit.
//!
//! The first statement in a queue ([`super::fair`]) requests a read point when all others of the
//! round are already waiting. It runs, and passes its transaction to the next one. Each session
//! runs its own statement, which sees the writes of those before it. The last one commits. No
//! client gets an answer before that: if the commit is rejected, all statements are retried.
//!
//! So if many clients increment one row, a single log entry contains all increments that have
//! arrived since the previous one.

use crate::adapter::prepare::params::Params;
use crate::adapter::prepare::statements::Prepared;
use crate::adapter::run;
use crate::adapter::run::bulk::walks_large_table;
use crate::adapter::run::output::Output;
use crate::adapter::session::Session;
use crate::adapter::session::context::Context;
use crate::adapter::transaction::failure::{Failure, Lost};
use crate::adapter::transaction::fair::{Place, Turn};
use crate::adapter::transaction::{Block, Queued, Transaction, commit};
use crate::error::unknown_outcome;
use host::{BoxFuture, Instant};
use repr::error::Result;
use repr::{ShardId, SqlError, Timestamp};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// A round commits when it has written more than this: more would not fit into one log entry.
const ROUND_BYTES_MAX: usize = 128 * 1024;

/// A round commits when it has run for longer than this, because its first client is waiting.
const ROUND_TIME_MAX: Duration = Duration::from_millis(10);

/// What is passed from one statement to the next.
pub struct Round {
    txn: Transaction,
    statements: usize,
    begun: Instant,
    fate: watch::Sender<Fate>,
    turn: Turn,
}

/// The state or outcome of a round.
#[derive(Clone, Debug)]
enum Fate {
    /// The commit was not sent. If the round is dropped in this state, it never will be.
    Open,
    /// The commit was sent.
    Sent,
    Committed(Timestamp),
    /// Another transaction has changed this table. Nothing was written.
    Conflict(Option<ShardId>),
    /// One of the statements cannot be committed, for example because of a duplicate key, or has to
    /// wait for a lock. Nothing was written. Each statement is retried alone, so that only the failing one gets the error.
    Refused,
    /// The commit was not sent, its outcome is unknown, or the only statement was rejected. The
    /// error says which.
    Failed(SqlError),
}

impl Round {
    fn begin(mut turn: Turn, now: Instant) -> Round {
        turn.admit();
        Round {
            txn: Transaction::new(Block::Auto, false),
            statements: 0,
            begun: now,
            fate: watch::Sender::new(Fate::Open),
            turn,
        }
    }

    /// Passes the round to the next statement. Returns it if there is none, or if a limit was
    /// reached: then the caller must commit it.
    fn hand_on(self: Box<Self>, now: Instant) -> Option<Box<Round>> {
        let mut round = self;
        let is_long = now.since(round.begun) > ROUND_TIME_MAX;
        if is_long || round.txn.write_bytes > ROUND_BYTES_MAX {
            return Some(round);
        }
        while let Some(next) = round.turn.call_next() {
            match next.send(Place::Next(round)) {
                Ok(()) => return None,
                // That statement was cancelled in the meantime.
                Err(Place::Next(back)) => round = back,
                Err(Place::First(_)) => unreachable!("it was sent a round"),
            }
        }
        Some(round)
    }
}

/// Whether the statement may share a transaction with those of other sessions: it depends only
/// on rows of one table, and is fast.
pub(crate) fn joins_rounds(session: &Session, prepared: &Prepared, params: &Params) -> bool {
    prepared.compiled.is_small_write()
            && !prepared.reads_catalog
            && params.names.is_empty()
            && !session.context.settings.relaxed_reads()
            // The commit depends on the locks of one session.
            && !session.locks.any()
            && !walks_large_table(&session.adapter, &prepared.compiled)
}

/// Runs one attempt of a statement in the round that it begins or was called into.
pub(crate) fn attempt_in_round<'a>(
    session: &'a mut Session,
    prepared: &'a Arc<Prepared>,
    params: &'a Params,
    place: Place,
) -> BoxFuture<'a, Result<Output, Failure>> {
    Box::pin(take_part(session, prepared, params, place))
}

async fn take_part(
    session: &mut Session,
    prepared: &Arc<Prepared>,
    params: &Params,
    place: Place,
) -> Result<Output, Failure> {
    let clock = Arc::clone(&session.adapter.host.clock);
    let mut round = match place {
        Place::First(turn) => Box::new(Round::begin(turn, clock.now())),
        Place::Next(round) => round,
    };
    let of = round.turn.of();
    round.statements += 1;
    let shared = round.statements > 1 || round.turn.has_next();
    let empty = Transaction::new(Block::Auto, false);
    session.txn = std::mem::replace(&mut round.txn, empty);
    session.txn.queued = Queued::InRound { shared };
    let done = run::attempt(session, prepared, params, false).await;
    let mut fate = round.fate.subscribe();
    // From here on other sessions may commit its writes, so it can no longer be cancelled.
    let committing = session.cancel.commit();
    round.txn = take_transaction(&session.context, &mut session.txn);
    if let Some(last) = round.hand_on(clock.now()) {
        commit_round(session, last).await;
    }
    // If the sender was dropped, the last value is final.
    let decided = |fate: &Fate| !matches!(fate, Fate::Open | Fate::Sent);
    let _ = fate.wait_for(decided).await;
    drop(committing);
    let fate = fate.borrow().clone();
    match (fate, done) {
        (Fate::Committed(ts), done) => {
            session.last_commit = session.last_commit.max(ts);
            done
        }
        (Fate::Failed(error), _) => Err(Failure::Final(error)),
        (Fate::Refused, _) => Err(Failure::Apart(of)),
        (Fate::Conflict(table), _) => Err(Failure::Conflict(Lost { of, table })),
        (Fate::Sent, Ok(_)) => Err(Failure::Final(unknown_outcome())),
        // Nothing was written, or at least not by this statement.
        (Fate::Open, _) | (Fate::Sent, Err(_)) => Err(Failure::Queued(of)),
    }
}

fn take_transaction(context: &Context, txn: &mut Transaction) -> Transaction {
    let empty = Transaction::new(Block::Auto, context.settings.read_only_by_default());
    std::mem::replace(txn, empty)
}

async fn commit_round(session: &mut Session, round: Box<Round>) {
    let Round {
        txn,
        statements,
        begun: _,
        fate,
        turn,
    } = *round;
    let read_at = txn.ts().unwrap_or_default();
    session.txn = txn;
    fate.send_replace(Fate::Sent);
    let committed = match session.txn.has_effects() {
        true => commit::commit(session).await.map(|()| session.last_commit),
        false => Ok(read_at),
    };
    // The next round may begin before the clients of this one are answered.
    drop(turn);
    fate.send_replace(match committed {
        Ok(ts) => Fate::Committed(ts),
        Err(Failure::Final(error)) => Fate::Failed(error),
        Err(Failure::Rejected(error) | Failure::Sql(error)) if statements == 1 => {
            Fate::Failed(error)
        }
        Err(Failure::Rejected(_) | Failure::Sql(_) | Failure::Apart(_)) => Fate::Refused,
        Err(Failure::Conflict(lost)) => Fate::Conflict(lost.table),
        Err(_) => Fate::Conflict(None),
    });
    // A round without effects has not been committed, which would have reset the transaction.
    drop(take_transaction(&session.context, &mut session.txn));
}
