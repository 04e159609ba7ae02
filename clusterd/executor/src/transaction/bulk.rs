//! Sends changes that are too large to be held in memory to the log, piece by piece.

pub(crate) mod chunks;

use crate::transaction::commit::CHUNK_BYTES;
use crate::transaction::rejection;
use crate::transaction::stage::{self, staging_token};
use chunks::Chunks;
use repr::{ShardId, SqlError, Timestamp};
use session::Session;
use session::adapter::fair::Contended;
use session::transaction::SentAhead;
use session::transaction::bulk::Bulk;
use session::transaction::failure::{Failure, ReadConflict};
use state::command::Command;
use state::{Outcome, State};
use std::sync::Arc;

/// Stages large changes in the log, for the commit that follows. The caller makes sure that a
/// cancel does not drop this future, because the staged chunks have to be removed. Instead,
/// `send_piece` checks for cancellation before each chunk.
pub(crate) async fn send_bulks(session: &mut Session, bulks: &[Arc<Bulk>]) -> Result<(), Failure> {
    let mut sent = SentAhead {
        token: staging_token(session).await,
        chunks: 0,
    };
    for bulk in bulks.iter().filter(|bulk| !bulk.deletes_all()) {
        if let Err(failure) = send_ahead(session, bulk, &mut sent).await {
            Box::pin(stage::unstage(session)).await;
            return Err(failure);
        }
    }
    session.txn.sent_ahead = Some(sent);
    Ok(())
}

async fn send_ahead(session: &Session, bulk: &Bulk, sent: &mut SentAhead) -> Result<(), Failure> {
    let places = if bulk.is_all() { &[][..] } else { &bulk.places };
    for (first, runs) in places {
        let command = Command::StageDeletes {
            token: sent.token,
            number: sent.chunks,
            shard: bulk.shard.id(),
            at: bulk.ts,
            first: first.clone(),
            runs: runs.clone(),
        };
        send_piece(session, bulk, command, sent).await?;
    }
    let mut chunks = Chunks::of_new_rows(bulk, CHUNK_BYTES);
    while let Some(write) = chunks.next()? {
        let command = Command::Stage {
            token: sent.token,
            number: sent.chunks,
            writes: vec![write],
        };
        send_piece(session, bulk, command, sent).await?;
    }
    Ok(())
}

async fn send_piece(
    session: &Session,
    bulk: &Bulk,
    command: Command,
    sent: &mut SentAhead,
) -> Result<(), Failure> {
    let read = (bulk.shard.id(), bulk.ts);
    match propose_piece(session, read, command, sent).await? {
        None => Ok(()),
        Some((key, state)) => {
            Err(rejection::rejection(&session.context, &session.txn, key, &state).into())
        }
    }
}

/// Sends one chunk. Fails if the statement was cancelled, or if another transaction has changed
/// the table since it was read, because the commit would fail, too. Returns the warning that a
/// key occurs twice.
pub async fn propose_piece(
    session: &Session,
    (id, read_at): (ShardId, Timestamp),
    command: Command,
    sent: &mut SentAhead,
) -> Result<Option<(Outcome, Arc<State>)>, Failure> {
    session.cancel.check()?;
    if session.cancel.is_stopping() {
        return Err(SqlError::shutdown().into());
    }
    sent.chunks += 1;
    let outcomes = session.adapter.env.propose(&command).await?;
    let state = session.adapter.env.storage().view();
    let now = state.shard(id).ok_or(Failure::CatalogMoved)?;
    if now.last_write() > read_at {
        return Err(Failure::Conflict(ReadConflict {
            of: Contended::table(id),
            table: Some(id),
        }));
    }
    match outcomes.into_iter().next() {
        None | Some(Outcome::Committed { .. }) => Ok(None),
        Some(Outcome::Conflict { .. }) => Err(Failure::SnapshotTooOld(SqlError::conflict())),
        Some(warning @ Outcome::UniqueViolation { .. }) => Ok(Some((warning, state))),
        Some(outcome) => {
            Err(rejection::rejection(&session.context, &session.txn, outcome, &state).into())
        }
    }
}
