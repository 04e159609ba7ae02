//! Staged chunks: parts of transactions that are too large for one entry. They are invisible until
//! the transaction commits.
//!
//! The work of a large transaction is spread over its chunks. Each chunk is sorted, indexed and
//! checked when it is staged, and chunks are merged outside of apply like the batches of a shard.
//! The commit only adds the resulting batches to the shard.
//!
//! Rows can be deleted without sending their bytes: see `deletes`.

mod deletes;
mod shard;

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;
use repr::{Diff, Feature, Level, ShardId};
use table_engine::shard::{Batch, KeySpace, MergeDone, MergeJob, Shard};

use super::sessions::{Admission, Sessions};
use super::{STAGED_BYTES_MAX, STAGED_BYTES_TOTAL_MAX};
use crate::command::{Outcome, Token, Write};
use catalog::session::{Gateway, Session};

pub(super) use deletes::Deleted;
pub(super) use shard::StagedShard;

/// Counted for each staged write in addition to its updates.
const WRITE_BYTES: u64 = 48;
/// Counted for each update in addition to its row.
const UPDATE_BYTES: u64 = 16;

/// The staged chunks of all sessions.
#[derive(Clone, Debug, Default)]
pub(super) struct Stages {
    sessions: BTreeMap<Session, Arc<Staged>>,
    bytes: u64,
    /// The sum of the allowances of all attempts.
    allowance: u64,
}

/// The staged chunks of one attempt.
#[derive(Clone, Debug, Default)]
pub(super) struct Staged {
    pub(super) seq: u64,
    /// Number of chunks received.
    pub(super) chunks: u32,
    /// Size of the received chunks, as counted against the limits.
    pub(super) bytes: u64,
    /// How much the attempt may stage beyond the limit: its deletions of stored rows, and the same
    /// again for rows that replace them. Always 0 below feature level 1.
    pub(super) allowance: u64,
    pub(super) shards: BTreeMap<ShardId, StagedShard>,
}

/// How much an attempt has staged so far.
#[derive(Clone, Copy, Default)]
struct Progress {
    bytes: u64,
    allowance: u64,
}

/// The size of a chunk, as counted against the limits.
fn chunk_bytes(writes: &[Write]) -> u64 {
    let update = |(row, _): &(repr::Row, Diff)| row.byte_len() as u64 + UPDATE_BYTES;
    let write = |write: &Write| write.updates.iter().map(update).sum::<u64>() + WRITE_BYTES;
    writes.iter().map(write).sum()
}

/// Size of the rows that a write truncates, counted like that of a chunk.
fn truncated_bytes(write: &Write, shards: &OrdMap<ShardId, Arc<Shard>>) -> u64 {
    let shard = shards.get(&write.shard).filter(|_| write.truncate);
    shard.map_or(0, |shard| shard.bytes + shard.rows() * UPDATE_BYTES)
}

impl Stages {
    pub(super) fn sessions(&self) -> &BTreeMap<Session, Arc<Staged>> {
        &self.sessions
    }

    /// Drops what a session has staged.
    pub(super) fn drop_session(self: &mut Arc<Self>, session: &Session) {
        if !self.sessions.contains_key(session) {
            return;
        }
        let stages = Arc::make_mut(self);
        if let Some(staged) = stages.sessions.remove(session) {
            stages.bytes -= staged.bytes;
            stages.allowance -= staged.allowance;
        }
    }

    /// Drops what older incarnations of a gateway have staged.
    pub(super) fn drop_older(self: &mut Arc<Self>, started: Gateway) {
        let over = |s: &Session| {
            s.gateway.node == started.node && s.gateway.incarnation < started.incarnation
        };
        let sessions: Vec<Session> = self.sessions.keys().filter(|s| over(s)).copied().collect();
        sessions
            .iter()
            .for_each(|session| self.drop_session(session));
    }

    /// Adds a chunk to what a session has staged. Returns a warning if a key now occurs more than
    /// once: the shard, the key space and the key.
    pub(super) fn add(
        &mut self,
        session: Session,
        seq: u64,
        writes: &[Write],
        shards: &OrdMap<ShardId, Arc<Shard>>,
        allowance: u64,
    ) -> Option<(ShardId, u32, repr::Row)> {
        let bytes = chunk_bytes(writes);
        self.bytes += bytes;
        self.allowance += allowance;
        let staged = Arc::make_mut(self.sessions.entry(session).or_default());
        staged.seq = seq;
        staged.bytes += bytes;
        staged.allowance += allowance;
        staged.chunks += 1;
        let mut warning = None;
        for write in writes {
            let stored = shards.get(&write.shard).map(|shard| &**shard);
            let shard = staged
                .shards
                .entry(write.shard)
                .or_insert_with(|| StagedShard::new(write.shard, stored));
            if let Some(stored) = stored {
                shard.catch_up_some(stored);
            }
            let updates = write
                .updates
                .iter()
                .map(|(row, diff)| (row.as_ref(), *diff));
            let twice = shard.add(stored, write.truncate, updates);
            warning = warning.or(twice.map(|(space, key)| (write.shard, space, key)));
        }
        warning
    }

    /// Restores what a session had staged, from a snapshot.
    pub(super) fn put(&mut self, session: Session, staged: Staged) {
        self.bytes += staged.bytes;
        self.allowance += staged.allowance;
        self.sessions.insert(session, Arc::new(staged));
    }

    /// Tells all sessions that stage updates for a shard about a commit to it. `cleared`: the
    /// commit has truncated the shard first.
    pub(super) fn follow(
        self: &mut Arc<Self>,
        stored: &Shard,
        cleared: bool,
        batches: &[Arc<Batch>],
    ) {
        let follows = |staged: &Arc<Staged>| {
            let shard = staged.shards.get(&stored.id);
            shard.is_some_and(StagedShard::follows)
        };
        if !self.sessions.values().any(follows) {
            return;
        }
        for staged in Arc::make_mut(self).sessions.values_mut() {
            if follows(staged)
                && let Some(shard) = Arc::make_mut(staged).shards.get_mut(&stored.id)
            {
                shard.follow(stored, cleared, batches);
            }
        }
    }

    /// Tells all sessions that stage updates for a shard that it has other columns or keys now.
    pub(super) fn adapt(self: &mut Arc<Self>, stored: &Shard, spaces: &[KeySpace]) {
        let staging = |staged: &Arc<Staged>| staged.shards.contains_key(&stored.id);
        if !self.sessions.values().any(staging) {
            return;
        }
        for staged in Arc::make_mut(self).sessions.values_mut() {
            if staging(staged)
                && let Some(shard) = Arc::make_mut(staged).shards.get_mut(&stored.id)
            {
                shard.adapt(stored, spaces);
            }
        }
    }

    /// The approximate size of all staged updates in a snapshot.
    pub(super) fn snapshot_bytes(&self) -> u64 {
        let shards = self.sessions.values().flat_map(|s| s.shards.values());
        shards.map(|shard| shard.updates.snapshot_bytes()).sum()
    }

    pub(super) fn merge_jobs(&self) -> impl Iterator<Item = MergeJob> {
        self.sessions.iter().flat_map(|(session, staged)| {
            let jobs = staged.shards.values();
            jobs.filter_map(|shard| {
                let job = shard.updates.merge_job(0)?;
                Some(job.of_stage(*session))
            })
        })
    }

    pub(super) fn install_merge(&mut self, session: &Session, done: &MergeDone) -> bool {
        let staged = self.sessions.get_mut(session).map(Arc::make_mut);
        let shard = staged.and_then(|staged| staged.shards.get_mut(&done.shard));
        shard.is_some_and(|shard| shard.updates.install(done))
    }

    /// Stores a chunk. A repeated chunk is ignored. A gap in the numbers, an old token and too many
    /// bytes are refused. A unique violation is only a warning: the chunk is stored, because a
    /// later one may resolve it.
    pub(super) fn stage(
        self: &mut Arc<Self>,
        token: &Token,
        number: u32,
        writes: &[Write],
        sessions: &Sessions,
        shards: &OrdMap<ShardId, Arc<Shard>>,
        level: Level,
    ) -> Option<Outcome> {
        let progress = match self.next_chunk(token, number, sessions) {
            Ok(progress) => progress,
            Err(outcome) => return outcome,
        };
        let allowance = if level.has(Feature::LargeCommands) {
            writes
                .iter()
                .map(|write| truncated_bytes(write, shards))
                .sum()
        } else {
            0
        };
        let more = chunk_bytes(writes);
        let total = (self.bytes, self.allowance);
        for (bytes, allowed_before, limit_bytes) in [
            (progress.bytes, progress.allowance, STAGED_BYTES_MAX),
            (total.0, total.1, STAGED_BYTES_TOTAL_MAX),
        ] {
            if bytes + more > limit_bytes + allowed_before + allowance {
                return Some(Outcome::TooLarge { limit_bytes });
            }
        }
        let stages = Arc::make_mut(self);
        let warning = stages.add(token.session, token.seq, writes, shards, allowance);
        warning.map(|(shard, space, key)| Outcome::UniqueViolation { shard, space, key })
    }

    /// How much was staged before this chunk. If the chunk is not the next one, the error is its
    /// outcome.
    fn next_chunk(
        self: &mut Arc<Self>,
        token: &Token,
        number: u32,
        sessions: &Sessions,
    ) -> Result<Progress, Option<Outcome>> {
        match sessions.admit(token) {
            Admission::New => {}
            Admission::Known(_) => return Err(None),
            Admission::Expired => return Err(Some(Outcome::TokenExpired)),
        }
        let staged = self.sessions.get(&token.session);
        let (next, progress) = match staged {
            Some(staged) if staged.seq > token.seq => return Err(Some(Outcome::TokenExpired)),
            Some(staged) if staged.seq == token.seq => {
                let Staged {
                    bytes, allowance, ..
                } = **staged;
                (staged.chunks, Progress { bytes, allowance })
            }
            Some(_) | None => (0, Progress::default()),
        };
        if staged.is_some_and(|staged| staged.seq < token.seq) {
            self.drop_session(&token.session);
        }
        match number.cmp(&next) {
            Ordering::Less => Err(None),
            Ordering::Equal => Ok(progress),
            Ordering::Greater => Err(Some(Outcome::Invalid {
                reason: format!("chunk {number} is staged after {next} chunks"),
            })),
        }
    }

    /// What a transaction has staged, if exactly `count` chunks have arrived.
    pub(super) fn staged(&self, token: &Token, count: u32) -> Result<Option<&Staged>, Outcome> {
        if count == 0 {
            return Ok(None);
        }
        let staged = self
            .sessions
            .get(&token.session)
            .filter(|staged| staged.seq == token.seq && staged.chunks == count);
        staged
            .map(|staged| Some(&**staged))
            .ok_or_else(|| Outcome::Invalid {
                reason: format!("{count} staged chunks are needed and some are missing"),
            })
    }
}
