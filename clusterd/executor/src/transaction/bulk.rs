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
    match send_all(session, bulks).await {
        // A table may have been flushed meanwhile.
        Err(Failure::SnapshotTooOld(_)) => send_all(session, bulks).await,
        sent => sent,
    }
}

async fn send_all(session: &mut Session, bulks: &[Arc<Bulk>]) -> Result<(), Failure> {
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
    // The rows of a table that has moved to parts have lost their positions.
    let state = session.adapter.env.storage().view();
    if state
        .shard(bulk.shard.id())
        .is_some_and(|now| now.has_parts())
    {
        send_chunks(session, bulk, Chunks::of_old_rows(bulk, CHUNK_BYTES), sent).await?;
    } else if !bulk.is_all() {
        for (first, runs) in &bulk.places {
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
    }
    send_chunks(session, bulk, Chunks::of_new_rows(bulk, CHUNK_BYTES), sent).await
}

async fn send_chunks(
    session: &Session,
    bulk: &Bulk,
    mut chunks: Chunks<'_>,
    sent: &mut SentAhead,
) -> Result<(), Failure> {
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
        Some(Outcome::Conflict { .. } | Outcome::Stale { .. }) => {
            Err(Failure::SnapshotTooOld(SqlError::conflict()))
        }
        Some(warning @ Outcome::UniqueViolation { .. }) => Ok(Some((warning, state))),
        Some(outcome) => {
            Err(rejection::rejection(&session.context, &session.txn, outcome, &state).into())
        }
    }
}
