//! One group's part of the write-ahead log, as openraft's log storage.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;

use futures::{Stream, stream};
use openraft::LogState;
use openraft::storage::{IOFlushed, RaftLogReader, RaftLogStorage};

use crate::GroupId;
use crate::machine::{Inline, Shared};
use crate::types::{
    Entry, LogId, Types, Vote, log_entry, log_id, log_pos, raft_entry, stored_vote, vote,
};
use crate::wal::{EntryKind, Wal};

/// How much of the log is read at once for the apply task: bounds memory after a restart.
const READ_BYTES_MAX: u64 = 4 << 20;

/// How much of the log a follower is sent at once, except for a single larger entry: the follower
/// writes one request while the next ones are on their way.
const SEND_BYTES_MAX: u64 = 256 << 10;

/// Appends up to this size may be written by the core task itself, see [`Shared::may_write`]. With
/// many clients at once, entries are larger.
const INLINE_BYTES_MAX: usize = 1 << 10;

/// See the module. Cloning shares the log.
#[derive(Clone)]
pub(crate) struct GroupStore {
    wal: Arc<Wal>,
    group: GroupId,
    shared: Arc<Shared>,
}

impl GroupStore {
    pub fn new(wal: Arc<Wal>, shared: Arc<Shared>) -> GroupStore {
        let group = shared.config.group;
        if let Some(vote) = wal.state(group).vote {
            shared.read_index.votes(vote.term);
            shared.vote_wait.starts(vote.term);
        }
        GroupStore { wal, group, shared }
    }

    fn read(&self, range: Range<u64>, bytes_max: u64) -> io::Result<Vec<Entry>> {
        let entries = self.wal.read(self.group, range, bytes_max)?;
        let entries: Option<Vec<_>> = entries.into_iter().map(raft_entry).collect();
        entries.ok_or_else(|| {
            io::Error::new(
                io::ErrorKind::InvalidData,
                "a membership in the log cannot be read",
            )
        })
    }

    /// Reads the next part of `range`, and returns it with the rest of the range. The range may
    /// reach beyond the log.
    fn next_piece(&self, range: Range<u64>) -> Option<(Vec<io::Result<Entry>>, Range<u64>)> {
        if range.is_empty() {
            return None;
        }
        let done = range.end..range.end;
        match self.read(range.clone(), READ_BYTES_MAX) {
            Err(error) => Some((vec![Err(error)], done)),
            Ok(entries) => {
                let rest = entries.last()?.log_id.index() + 1..range.end;
                Some((entries.into_iter().map(Ok).collect(), rest))
            }
        }
    }
}

fn indexes(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(i) => *i,
        Bound::Excluded(i) => i.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(i) => i.saturating_add(1),
        Bound::Excluded(i) => *i,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}

impl RaftLogReader<Types> for GroupStore {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<Entry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + Send,
    {
        self.read(indexes(&range), u64::MAX)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.read(start..end, SEND_BYTES_MAX)
    }

    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<Entry>> + Send
    where
        RB: RangeBounds<u64> + Clone + Debug + Send,
    {
        let store = self.clone();
        let pieces = stream::unfold(indexes(&range), move |range| {
            std::future::ready(store.next_piece(range))
        });
        futures::StreamExt::flat_map(pieces, stream::iter)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.wal.state(self.group).vote.map(vote))
    }
}

impl RaftLogStorage<Types> for GroupStore {
    type LogReader = GroupStore;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let state = self.wal.state(self.group);
        Ok(LogState {
            last_purged_log_id: state.purged.map(log_id),
            last_log_id: state.last.map(log_id),
        })
    }

    async fn get_log_reader(&mut self) -> GroupStore {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let vote = stored_vote(vote);
        self.shared.read_index.votes(vote.term);
        let vote_wait = &self.shared.vote_wait;
        if vote.committed {
            vote_wait.led(vote.term)
        } else {
            vote_wait.writes(vote.term)
        }
        let before = self.wal.state(self.group).vote;
        if vote.committed
            && before.is_some_and(|old| (old.term, old.node) == (vote.term, vote.node))
        {
            // No sync: a leader that was just elected and its followers would each have to wait for
            // it. After a crash the vote is only granted, not committed, which breaks no promise.
            return self.wal.vote_granted(self.group, vote);
        }
        let (done, durable) = tokio::sync::oneshot::channel();
        // The receiver is gone if the group was shut down.
        let done = Box::new(move |result| drop(done.send(result)));
        self.wal.vote(self.group, vote, done)?;
        let saved = durable
            .await
            .map_err(|_| io::Error::other("the log's writer has stopped"))?;
        vote_wait.voted(self.shared.host.clock.now());
        saved
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        match committed {
            Some(id) => self.wal.committed(self.group, log_pos(&id)),
            None => Ok(()),
        }
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.wal.state(self.group).committed.map(log_id))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let entries: Vec<_> = entries.into_iter().map(log_entry).collect();
        let memberships = entries
            .iter()
            .filter(|entry| entry.kind == EntryKind::Membership);
        if let Some(membership) = memberships.last() {
            self.shared.read_index.membership(membership.pos.index);
        }
        let bytes: usize = entries.iter().map(|entry| entry.payload.len()).sum();
        // Other entries are rare and belong to elections. If the core task wrote them, openraft
        // would learn of it out of order with votes, and warn.
        let commands = entries.iter().all(|entry| entry.kind == EntryKind::Normal);
        let note_end = self.shared.log_syncs.begin();
        let done = Box::new(move |result| {
            callback.io_completed(result);
            note_end();
        });
        let inline = if bytes <= INLINE_BYTES_MAX && commands {
            self.shared.may_write()
        } else {
            Inline::Never
        };
        let queued = match inline {
            Inline::Now => self.wal.append_now(self.group, entries, done),
            Inline::AfterSending => self.wal.append_at_last(self.group, entries, done),
            Inline::Never => self.wal.append(self.group, entries, done),
        };
        self.shared.appended.notify_waiters();
        queued
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> io::Result<()> {
        let last = last_log_id.map(|id| id.index());
        self.shared.read_index.truncated(last.unwrap_or(0));
        self.wal.truncate_after(self.group, last)
    }

    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        self.wal.purge(self.group, log_pos(&log_id))
    }
}

#[cfg(test)]
mod tests;
