//! Feeds table changes to the dataflows that read them.

use super::last::{is_complete, is_temporary};
use super::{ComputeWorker, Running, is_active};
use crate::data::types::T;
use crate::feed::{TableChanges, TableScan, TableSnapshot, Written};
use crate::network::Halt;
use crate::operator::import::ImportPort;
use crate::operator::source::SourcePort;
use crate::pace::is_piece_spent;
use fault_injection::Bug;
use plan::lir::ExportKind;
use repr::{Diff, GlobalId, Row, RowRef, ShardId, SqlError};
use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use storage::{ReadAhead, WorkerShare};

/// The input of one dataflow for one table, with its queue of changes.
pub struct Source {
    port: SourcePort,
    as_of: T,
    /// Changes before this time are in the snapshot.
    resume: T,
    /// The rest of the snapshot.
    snapshot: Option<Box<dyn TableScan>>,
    /// Number of updates in the snapshot, and about how many of them all workers have processed.
    updates: usize,
    seen: usize,
    /// Changes that have not been fed yet, in order.
    commits: VecDeque<Commit>,
    /// The position in the first of them: the number of its rows that have been fed, or its reader.
    rows_fed: usize,
    segments: Option<ReadAhead>,
    /// Rows to feed in the next piece, chosen so that it produces a limited number of bytes.
    rows_per_piece: usize,
    share: WorkerShare,
    /// A read has failed, so the input never advances again.
    has_failed: bool,
    /// Updates that were read, but that their piece had no time to evaluate.
    postponed: VecDeque<(Row, T, Diff)>,
    /// The snapshot, or else the first commit, has been read to its end.
    is_read: bool,
}

/// Changes of one table by one commit, or by several that were applied together.
#[derive(Clone)]
struct Commit {
    /// Changes at other times are in the snapshot, or in other entries of the queue.
    times: Range<T>,
    updates: Written,
}

/// Rows fed between two clock checks, unless they are wide.
const ROWS_PER_PIECE: usize = 256;
/// The first piece is small, because the size of its output is not known yet.
const FIRST_ROWS: usize = 64;
/// A piece may feed at most this many times as many rows as the one before.
const GROWTH_MAX: usize = 8;
/// Target size of a piece's output.
const BYTES_PER_PIECE: usize = 256 << 10;
/// Bytes produced in a turn, so that downstream operators can consume them before there are more.
const BYTES_PER_TURN: usize = 16 << 20;

/// See [`ComputeWorker::feed`].
const DATAFLOWS_IN_CACHE: usize = 4;

/// The destination of the rows that one piece reads.
struct PieceSink<'a> {
    port: &'a mut SourcePort,
    postponed: &'a mut VecDeque<(Row, T, Diff)>,
    floor: T,
}

impl PieceSink<'_> {
    #[inline(always)]
    fn take(&mut self, row: RowRef<'_>, ts: T, diff: Diff) {
        if is_piece_spent() {
            std::hint::cold_path();
            self.postponed.push_back((row.to_row(), ts, diff));
        } else {
            self.port.take(row, ts.max(self.floor), diff);
        }
    }
}

impl Source {
    pub fn new(
        port: SourcePort,
        as_of: T,
        snapshot: Arc<dyn TableSnapshot>,
        share: WorkerShare,
    ) -> Self {
        Source {
            as_of,
            resume: snapshot.upper(),
            updates: snapshot.updates(),
            seen: 0,
            snapshot: Some(snapshot.scan(port.arity(), &share)),
            port,
            commits: VecDeque::new(),
            rows_fed: 0,
            segments: None,
            rows_per_piece: FIRST_ROWS,
            share,
            has_failed: false,
            postponed: VecDeque::new(),
            is_read: false,
        }
    }

    pub fn shard(&self) -> ShardId {
        self.port.shard
    }

    /// Whether changes before the barrier wait to be fed.
    pub fn is_behind(&self, barrier: Option<T>) -> bool {
        let passes = |commit: &Commit| barrier.is_none_or(|barrier| commit.times.start < barrier);
        !self.has_failed && (self.snapshot.is_some() || self.commits.front().is_some_and(passes))
    }

    /// Divides the commits that have times on both sides of the barrier. None of them may have been begun.
    pub fn split_at(&mut self, barrier: T) {
        let first = self
            .commits
            .partition_point(|commit| commit.times.end <= barrier);
        let end = self
            .commits
            .partition_point(|commit| commit.times.start < barrier);
        for at in first..end {
            let mut later = self.commits[at].clone();
            (self.commits[at].times.end, later.times.start) = (barrier, barrier);
            self.commits.insert(end, later);
        }
    }

    pub fn rows_read(&self) -> u64 {
        self.port.rows_read
    }

    /// Number of commits that have not been fed.
    pub fn unfed(&self) -> usize {
        self.commits.len()
    }

    /// Feeds a piece of the waiting changes, those of earlier times at the floor; returns the
    /// approximate number of bytes produced.
    fn feed(&mut self, floor: T) -> Result<usize, SqlError> {
        let floor = floor.max(self.as_of);
        if self.postponed.is_empty() {
            self.is_read = self.read_piece(floor)?;
        }
        while !is_piece_spent()
            && let Some((row, ts, diff)) = self.postponed.pop_front()
        {
            self.port.take(row.as_ref(), ts.max(floor), diff);
        }
        if self.is_read && self.postponed.is_empty() {
            if self.snapshot.take().is_some() {
                // The scan does not visit updates that cancel out, so `seen` may be too low.
                self.seen = self.updates;
            } else {
                self.commits.pop_front();
                (self.rows_fed, self.segments) = (0, None);
            }
            // The input's time may advance from here on, which requires a flush.
            self.port.flush();
        }
        let (made, rows) = (self.port.take_made(), self.rows_per_piece);
        let rows_max = if is_piece_spent() {
            rows / 2
        } else {
            rows * GROWTH_MAX
        };
        self.rows_per_piece = (BYTES_PER_PIECE / (made / rows + 1))
            .min(rows_max)
            .clamp(1, ROWS_PER_PIECE);
        Ok(made)
    }

    /// Reads some updates of the snapshot, or else of the first commit; returns whether that was
    /// all.
    fn read_piece(&mut self, floor: T) -> Result<bool, SqlError> {
        let Source {
            port,
            rows_fed,
            segments,
            snapshot,
            seen,
            commits,
            share,
            rows_per_piece,
            postponed,
            ..
        } = self;
        let (rows, arity) = (*rows_per_piece, port.arity());
        let mut sink = PieceSink {
            port,
            postponed,
            floor,
        };
        Ok(if let Some(scan) = snapshot {
            let more = scan.next_chunk(rows, &mut |row, ts, diff| {
                *seen += share.peers;
                sink.take(row, ts, diff);
            })?;
            !more
        } else if let Some(Commit { times, updates }) = commits.front() {
            match updates {
                Written::Rows(updates) => {
                    let piece = *rows_fed..updates.rows().min(*rows_fed + rows);
                    *rows_fed = piece.end;
                    updates.visit(piece, times.start, arity, &mut |row, ts, diff| {
                        if ts < times.end && share.takes(row) {
                            sink.take(row, ts, diff);
                        }
                    });
                    *rows_fed == updates.rows()
                }
                Written::Segments(all, layout) => {
                    let scan = segments
                        .get_or_insert_with(|| ReadAhead::new(None, all, layout, arity, share));
                    !scan.next_chunk(rows, |row, ts, diff| {
                        if times.contains(&ts) {
                            sink.take(row, ts, diff);
                        }
                    })?
                }
            }
        } else {
            false
        })
    }

    /// Number of processed updates of the snapshot, and their total number.
    pub fn progress(&self) -> (usize, usize) {
        (self.seen.min(self.updates), self.updates)
    }

    /// Advances the input to the time up to which everything has been fed, at most `upper`. It does
    /// not advance while the snapshot is being fed.
    fn advance_to(&mut self, upper: T) {
        if self.snapshot.is_none() {
            let fed = self
                .commits
                .front()
                .map_or(upper, |commit| commit.times.start.min(upper));
            self.port.advance_to(fed.max(self.resume).max(self.as_of));
        }
    }
}

impl Running {
    /// Whether changes of tables wait to be fed.
    pub(super) fn is_behind(&self) -> bool {
        let barrier = self.footprint.registry().barrier();
        self.sources.iter().any(|source| source.is_behind(barrier))
    }

    /// Advances the imports of idle dataflows.
    pub(super) fn advance_imports(&self) {
        self.imports.iter().for_each(ImportPort::advance);
    }

    /// Feeds waiting changes as long as there is time, and advances the inputs. The rest follows in
    /// later steps.
    fn feed(&mut self, upper: T, failures: &mut Vec<(GlobalId, SqlError)>) {
        if self.gate.is_closed() {
            return;
        }
        let barrier = self.footprint.registry().barrier();
        let mut is_behind = self.is_behind();
        if is_behind {
            let mut slice = self.inputs.begin();
            let mut made = 0;
            while is_behind && made < BYTES_PER_TURN && slice.may_continue() {
                let behind = self
                    .sources
                    .iter_mut()
                    .filter(|source| source.is_behind(barrier));
                let floor = self.floor.get();
                for source in behind {
                    match self.meters.feeding(source.shard(), || source.feed(floor)) {
                        Ok(bytes) => made += bytes,
                        Err(error) => {
                            source.has_failed = true;
                            failures.push((self.id, error));
                        }
                    }
                }
                is_behind = self.is_behind();
            }
        }
        for source in &mut self.sources {
            source.advance_to(barrier.unwrap_or(upper).min(upper));
        }
        self.advance_imports();
        self.inputs.end(is_behind);
    }
}

impl ComputeWorker {
    /// Queues writes for all dataflows that read the tables, and makes those active that depend on
    /// them.
    pub(super) fn take_writes(&mut self, changes: &TableChanges) {
        let lower = self.upper.get();
        for write in &changes.writes {
            if let Some(frontier) = write.lost_before
                && !Bug::SkippedHistoryCountsAsKnown.is_active()
            {
                self.lose_history(write.shard, frontier);
            }
            let is_empty = match &write.updates {
                Written::Rows(updates) => updates.rows() == 0,
                Written::Segments(segments, _) => segments.is_empty(),
            };
            if is_empty {
                continue;
            }
            let queue = |running: &mut Running| {
                let sources = running.sources.iter_mut();
                for source in sources.filter(|source| source.shard() == write.shard) {
                    let times = lower.max(source.resume)..changes.upper;
                    // Segments that the snapshot has would be read from disk in vain.
                    if !times.is_empty() || matches!(write.updates, Written::Rows(_)) {
                        source.commits.push_back(Commit {
                            times,
                            updates: write.updates.clone(),
                        });
                    }
                }
            };
            self.retired.iter_mut().for_each(queue);
            self.active
                .activate_readers(&mut self.dataflows, write.shard, changes.upper, queue);
        }
        self.split_commits_at_barrier();
    }

    /// Feeds waiting changes to the active dataflows, and advances their inputs. One whose inputs
    /// have a backlog is fed only in its turn.
    ///
    /// A change takes several steps. If each visited hundreds of dataflows, none would stay in the
    /// processor's cache. So a few are finished before the next are fed, as long as their work is small.
    pub(super) fn feed(&mut self) {
        let upper = self.upper.get();
        let mut failures = vec![];
        let active = self.active.ids();
        let mut is_depth_first = active.len() > DATAFLOWS_IN_CACHE && self.peers.is_none();
        for group in active.chunks(DATAFLOWS_IN_CACHE) {
            for id in group {
                self.dataflows
                    .get_mut(id)
                    .expect("an active dataflow is running")
                    .feed(upper, &mut failures);
            }
            is_depth_first = is_depth_first && self.finish_small_work();
        }
        self.retired
            .iter_mut()
            .for_each(|running| running.feed(upper, &mut failures));
        for (id, error) in failures {
            self.fail_everywhere(id, error);
        }
    }

    /// Steps timely until it is idle, and answers peeks. Returns false if the work is not small.
    fn finish_small_work(&mut self) -> bool {
        let is_idle = self.pace.repeat_small_steps(|| {
            self.timely.step();
            is_active(&self.timely)
        });
        self.peeks.collect(&self.mailbox);
        self.answer_peeks();
        is_idle
    }

    /// Reports how many commits the slowest dataflow is behind, so that commits can wait for it.
    /// Dataflows that have not caught up once since they were built do not count.
    pub(super) fn report_feed_lag(&mut self) {
        let mut most = 0;
        self.active.for_each(&mut self.dataflows, |running| {
            if running.keeps_up {
                let unfed = running.sources.iter().map(Source::unfed).max();
                most = most.max(unfed.unwrap_or(0));
            } else {
                running.keeps_up = !running.gate.is_closed()
                    && !is_temporary(&running.plan)
                    && !running.is_behind()
                    && is_complete(running, &mut self.traces);
            }
        });
        self.mailbox.set_unfed(most);
    }

    /// Other processes may know that the last write was earlier than this one has to assume.
    pub(super) fn jumped(&mut self) {
        if let Some(peers) = &mut self.peers {
            for running in self.dataflows.values() {
                peers.needs(running, self.upper.get());
            }
        }
    }

    /// Refuses all reads before `frontier` that depend on the shard: its history there is
    /// incomplete.
    fn lose_history(&mut self, shard: ShardId, frontier: T) {
        if self.peers.is_some() {
            // The other processes would answer for those times without this one's changes.
            let all = self.dataflows.values().chain(&self.retired);
            if all
                .flat_map(|running| &running.sources)
                .any(|source| source.shard() == shard && source.resume <= frontier)
            {
                self.halt(Halt::LostHistory);
            }
            return;
        }
        let mut lost: BTreeSet<GlobalId> = BTreeSet::new();
        let depends = |running: &Running, lost: &BTreeSet<GlobalId>| {
            running.sources.iter().any(|s| s.shard() == shard)
                || running.plan.indexes.keys().any(|id| lost.contains(id))
        };
        loop {
            let found: Vec<GlobalId> = self
                .dataflows
                .values()
                .filter(|r| depends(r, &lost))
                .flat_map(|r| r.exports.iter().copied())
                .filter(|id| !lost.contains(id))
                .collect();
            if found.is_empty() {
                break;
            }
            lost.extend(found);
        }
        // A subscriber would mistake the accumulated difference for changes at a single time.
        let followed = self.dataflows.iter().filter(|(_, running)| {
            let mut exports = running.plan.exports.iter();
            depends(running, &lost)
                && exports.any(|export| matches!(export.kind, ExportKind::Subscribe { .. }))
        });
        for id in followed.map(|(id, _)| *id).collect::<Vec<_>>() {
            let error = "changes that the subscription has not seen are no longer kept";
            self.fail(id, SqlError::compacted(error));
        }
        for id in lost {
            self.traces.grant(id, frontier);
            self.peeks.refuse_before(id, frontier);
        }
        self.traces.compact(|_| None);
    }
}
