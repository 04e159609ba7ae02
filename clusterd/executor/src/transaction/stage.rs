//! Staging: a large transaction sends its writes to the log in chunks, which are invisible until
//! the commit refers to them.

use crate::transaction::commit::CHUNK_BYTES;
use crate::transaction::rejection;
use crate::transaction::scratch::empty_txn;
use node::env::chunks::{self, ChunkSender};
use repr::error::Result;
use repr::{Diff, Feature, Row, ShardId, SqlError, SqlState};
use session::Attempt;
use session::adapter::Adapter;
use session::transaction::ROW_BYTES;
use session::transaction::delete_positions::take_deletions;
use state::command::{Command, Token, Write};
use state::{Outcome, Txn};
use std::collections::{BTreeMap, VecDeque};

/// Stages the writes of a large transaction, except for the last chunk, which stays in the
/// transaction.
pub(crate) async fn stage(attempt: &mut Attempt<'_>, txn: &mut Txn) -> Result<()> {
    txn.token = staging_token(attempt).await;
    // Deletions by position take little space in the log, so they are accepted when the disk is
    // nearly full. That is of no use if new rows need chunks as well.
    let mut may_use_places =
        knows_places(attempt.adapter) && new_bytes(&txn.writes) <= 2 * CHUNK_BYTES;
    'chunks: loop {
        let mut chunks = into_chunks(std::mem::take(&mut txn.writes));
        txn.writes = chunks.pop_back().unwrap_or_default();
        let (committer, cluster) = (attempt.adapter.committer(), attempt.writing_cluster());
        let mut sender = ChunkSender::new(committer, cluster, txn.token, txn.staged, chunks);
        if may_use_places {
            sender.send_one_at_a_time();
        }
        while let Some(outcome) = sender.stage_next().await {
            if may_use_places
                && outcome
                    .as_ref()
                    .is_err_and(|error| error.kind().is_no_space())
            {
                may_use_places = false;
                let mut left = sender.into_unstaged();
                left.append(&mut txn.writes);
                txn.writes = stage_places(attempt, txn, left).await?;
                continue 'chunks;
            }
            txn.staged += 1;
            check_staged(attempt, txn, outcome?)?;
            // Chunks may wait long for their CLUSTER's turn, and they decide nothing.
            if attempt.cancel.is_cancelled() && !attempt.txn.current().is_in_round() {
                return Err(SqlError::cancelled());
            }
        }
        return Ok(());
    }
}

fn new_bytes(writes: &[Write]) -> usize {
    let updates = writes.iter().flat_map(|write| &write.updates);
    updates
        .filter(|(_, diff)| *diff > 0)
        .map(|(row, _)| row.byte_len())
        .sum()
}

/// A token for a transaction that may take long. That of a session which ENV does not know
/// expires when many other sessions end, so this first commits an empty transaction.
pub(super) async fn staging_token(attempt: &mut Attempt<'_>) -> Token {
    Box::pin(unstage(attempt)).await;
    attempt.next_token()
}

/// Drops the chunks of an abandoned attempt. S drops them when it decides any later transaction
/// of the session, so this commits an empty one.
pub(super) async fn unstage(attempt: &mut Attempt<'_>) {
    let token = attempt.next_token();
    let empty = Txn {
        token,
        ..empty_txn(attempt.context)
    };
    // If this fails, S drops the chunks at the session's next transaction or when it ends.
    let _ = attempt
        .adapter
        .committer()
        .commit(attempt.writing_cluster(), empty)
        .await;
}

fn knows_places(adapter: &Adapter) -> bool {
    adapter.env().has_feature(Feature::DeletionsByPosition)
}

/// Stages deletions by position and returns the other writes.
async fn stage_places(
    attempt: &Attempt<'_>,
    txn: &mut Txn,
    writes: Vec<Write>,
) -> Result<Vec<Write>> {
    let state = attempt.adapter.env().storage().view();
    let at = state.last_ts();
    // Positions refer to the table at time `at`, which must stay readable until the chunks are
    // applied.
    let _held = attempt.adapter.leases().subscribe(at);
    let mut others = vec![];
    let mut by_shard: BTreeMap<ShardId, Vec<(Row, Diff)>> = BTreeMap::new();
    for write in writes {
        if write.truncate {
            others.push(write)
        } else {
            by_shard
                .entry(write.shard)
                .or_default()
                .extend(write.updates)
        }
    }
    for (shard, mut updates) in by_shard {
        let places = match state.shard(shard) {
            Some(rows) => {
                host::block_in_place(|| take_deletions(rows, at, &mut updates, CHUNK_BYTES))
            }
            None => vec![],
        };
        for (first, runs) in places {
            let command = Command::StageDeletes {
                token: txn.token,
                number: txn.staged,
                shard,
                at,
                first,
                runs,
            };
            send_staged(attempt, txn, &command).await?;
        }
        if !updates.is_empty() {
            others.push(Write {
                shard,
                updates,
                truncate: false,
            });
        }
    }
    Ok(others)
}

async fn send_staged(attempt: &Attempt<'_>, txn: &mut Txn, command: &Command) -> Result<()> {
    txn.staged += 1;
    let (committer, cluster) = (attempt.adapter.committer(), attempt.writing_cluster());
    let outcome = chunks::stage(committer, cluster, command).await?;
    check_staged(attempt, txn, outcome)
}

fn check_staged(attempt: &Attempt<'_>, txn: &Txn, outcome: Option<Outcome>) -> Result<()> {
    match outcome {
        None | Some(Outcome::Committed { .. }) => Ok(()),
        // This is only a warning. A transaction with checks may turn out to be in conflict with
        // the one that wrote the duplicate, so the commit decides which error it is.
        Some(Outcome::UniqueViolation { .. }) if !txn.checks.is_empty() => Ok(()),
        Some(Outcome::TooLarge { limit_bytes }) => Err(SqlError::new(
            SqlState::CONFIGURATION_LIMIT_EXCEEDED,
            "the transaction is too large",
        )
        .with_hint(format!(
            "Split it: at most {limit_bytes} bytes can be written before COMMIT."
        ))),
        Some(outcome) => {
            let state = attempt.adapter.env().storage().view();
            Err(rejection::rejection(
                attempt.context,
                attempt.txn,
                outcome,
                &state,
            ))
        }
    }
}

/// Splits writes into chunks of about [`CHUNK_BYTES`].
pub fn into_chunks(writes: Vec<Write>) -> VecDeque<Vec<Write>> {
    let (mut chunks, mut chunk, mut bytes) = (VecDeque::new(), vec![], 0);
    for write in writes {
        let (shard, mut truncate) = (write.shard, write.truncate);
        let mut updates = vec![];
        // Deletions first: a key that moves to another row must not look like a duplicate in the
        // chunks sent so far.
        let (gone, new): (Vec<_>, Vec<_>) =
            write.updates.into_iter().partition(|(_, diff)| *diff < 0);
        for (row, diff) in gone.into_iter().chain(new) {
            if bytes >= CHUNK_BYTES {
                chunk.push(Write {
                    shard,
                    updates: std::mem::take(&mut updates),
                    truncate: std::mem::take(&mut truncate),
                });
                chunks.push_back(std::mem::take(&mut chunk));
                bytes = 0;
            }
            bytes += row.byte_len() + ROW_BYTES;
            updates.push((row, diff));
        }
        if truncate || !updates.is_empty() {
            chunk.push(Write {
                shard,
                updates,
                truncate,
            });
        }
    }
    chunks.push_back(chunk);
    chunks
}
