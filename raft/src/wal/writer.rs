//! Writes what is queued: one write, one sync, then all callbacks in order. Only the thread that
//! holds the [`Writer`] does so.
//!
//! Usually that is the log's thread. Waking it, and being woken by it, takes as long as a fast
//! disk's sync. So a lone small append may be written by the thread that waits for it, see
//! [`write_now`].

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, TryLockError};
use std::time::Duration;

use bytes::Bytes;
use fault_injection::Bug;
use host::inline_polling::Job;
use host::metrics::{BusyMeter, waiting};

use super::format::{self, BatchHeader, HEADER_BYTES, SegmentHeader};
use super::group::next_index;
use super::record::{self, GroupState, LogEntry, LogPos, Record};
use super::scan::RecordLocation;
use super::segment::Segment;
use super::tail::{LastBatch, Tail};
use super::{Done, Pinned, Request, Shared, WalError, WrittenBy};
use crate::GroupId;

/// A caller's thread does not write while syncs take longer than this.
const INLINE_SYNC_MAX: Duration = Duration::from_millis(1);
/// A caller's thread does not write more than this.
const INLINE_BYTES_MAX: usize = 16 << 10;
/// Space that a batch needs beside its records, generously.
const INLINE_ROOM_MIN: usize = 16 << 10;

/// Space for the small state of all groups, and for some batches, in the segment that a start on a
/// full disk makes for the last batch.
const REPEAT_ROOM: usize = 512 << 10;

/// A batch's sync also writes zeros this far ahead. The first write to blocks that were only
/// reserved makes a sync change the file system's metadata. That takes longer than the batch
/// itself, and holds up everything that syncs on that file system.
const ZEROS_AHEAD: usize = 256 << 10;
/// Linux caches a large write in one large folio, all of which every later sync has to examine.
const ZEROS_PER_WRITE: usize = 16 << 10;
/// Larger batches write no zeros: they change so many blocks that writing them twice would cost
/// more.
const ZEROED_BATCH_MAX: usize = 64 << 10;

/// An entry to be copied into the current segment.
struct ToCopy {
    group: GroupId,
    pinned: Pinned,
}

/// The work of one iteration of the writer's loop.
struct Work {
    requests: Vec<Request>,
    copies: Vec<ToCopy>,
    /// Segments that have no live entry once this batch is durable.
    dead: Vec<u64>,
    closing: bool,
}

/// Where an entry of the batch was written.
struct Placed {
    group: GroupId,
    pos: LogPos,
    place: RecordLocation,
}

pub(super) struct Writer {
    shared: Arc<Shared>,
    wal_id: u64,
    segment: Segment,
    /// Stream offset in `segment` at which the log ends.
    at: usize,
    next_batch: u64,
    chain: u32,
    /// Small state of the groups as of the last batch encoded.
    written: BTreeMap<GroupId, GroupState>,
    /// File offset in `segment` up to which blocks have been written, if only with zeros.
    zeroed_to: usize,
    body: Vec<u8>,
    stream: Vec<u8>,
    framed: Vec<u8>,
    busy: BusyMeter,
    /// Moving average of the time that a sync takes.
    sync_time: Duration,
    /// An iteration has failed or panicked, or is under way: it is not known what is on disk, and
    /// nothing may be written after it.
    pub(super) broken: bool,
}

/// The log's thread: runs until the log is closed or fails.
pub(super) fn run(writer: &Mutex<Writer>, shared: &Shared) {
    loop {
        let active = lock(writer).segment.number;
        if !shared.wait_work(active) || !write_all(writer, shared) {
            return;
        }
    }
}

/// Writes what is queued now, if anything is. False: the log is closed or has failed.
pub(super) fn write_due(writer: &Mutex<Writer>, shared: &Shared) -> bool {
    let active = lock(writer).segment.number;
    let state = shared.lock();
    let (broken, closing) = (state.broken.is_some(), state.closing);
    let due = state.has_work(active, shared.config.segments_max);
    drop(state);
    let open = !broken && (!due && !closing || write_all(writer, shared));
    if open && shared.has_work(active) {
        // One batch may not hold everything.
        shared.work.notify_one();
    }
    open
}

/// Writes the next batch. False: the log is closed or has failed.
fn write_all(writer: &Mutex<Writer>, shared: &Shared) -> bool {
    let mut writer = lock(writer);
    let work = shared.take_work(writer.segment.number, true);
    let closing = work.closing;
    let result = writer.process_work(work);
    drop(writer);
    match result {
        Ok(()) => !closing,
        Err(error) => {
            shared.fail(error);
            false
        }
    }
}

/// After a panic the lock is poisoned and the writer is [`Writer::broken`], which every iteration
/// checks.
fn lock(writer: &Mutex<Writer>) -> MutexGuard<'_, Writer> {
    writer.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Writes on the thread of a caller.
pub(super) struct InlineWriter {
    pub writer: Arc<Mutex<Writer>>,
    pub shared: Arc<Shared>,
}

impl Job for InlineWriter {
    fn run(self: Arc<Self>) {
        write_now(&self.writer, &self.shared);
    }

    fn leave(&self) {
        self.shared.work.notify_one();
    }
}

/// Writes what is queued on the caller's thread, if nobody else writes, syncs are quick, and it
/// surely fits into the current segment. Otherwise wakes the log's thread.
pub(super) fn write_now(writer: &Mutex<Writer>, shared: &Shared) {
    let mut writer = match writer.try_lock() {
        Ok(writer) => writer,
        Err(TryLockError::Poisoned(_) | TryLockError::WouldBlock) => {
            return shared.work.notify_one();
        }
    };
    let room = writer.segment.capacity().saturating_sub(writer.at);
    let queued = shared.queued_bytes();
    if writer.broken
        || shared.config.written_by != WrittenBy::Threads
        || writer.sync_time > INLINE_SYNC_MAX
        || queued > INLINE_BYTES_MAX
        || room < queued + INLINE_ROOM_MIN
    {
        return shared.work.notify_one();
    }
    let work = shared.take_work(writer.segment.number, false);
    let result = writer.process_work(work);
    let active = writer.segment.number;
    drop(writer);
    match result {
        Ok(()) if shared.has_work(active) => shared.work.notify_one(),
        Ok(()) => {}
        Err(error) => shared.fail(error),
    }
}

impl Writer {
    pub fn new(shared: Arc<Shared>, tail: Tail, written: BTreeMap<GroupId, GroupState>) -> Writer {
        let Tail {
            wal_id,
            mut segments,
            at,
            next_batch,
            chain,
            ..
        } = tail;
        let segment = segments.pop().expect("a tail has the segment it is in");
        let busy = BusyMeter::named("wal-writer");
        let (body, stream, framed) = (Vec::new(), Vec::new(), Vec::new());
        Writer {
            shared,
            wal_id,
            segment,
            at,
            next_batch,
            chain,
            written,
            zeroed_to: 0,
            body,
            stream,
            framed,
            busy,
            sync_time: Duration::ZERO,
            broken: false,
        }
    }

    /// Whether disk space is reserved for the log.
    pub fn is_reserved(&self) -> bool {
        self.segment.is_reserved
    }

    /// Continues the log in a new segment, whose first batch repeats the last one that was read.
    pub fn repeat_last(&mut self, last: &LastBatch) -> Result<(), WalError> {
        let shared = self.shared.clone();
        let (disk, dir) = (&*shared.disk, &shared.config.dir);
        let number = self.segment.number + u64::from(!last.is_alone());
        // The batch has to fit, whatever the configured size of segments is now.
        let file_bytes = shared.config.segment_bytes.max(self.segment.file_bytes);
        let least_bytes = 2 * (last.body.len() + REPEAT_ROOM) as u64;
        let segment = Segment::create_hidden(disk, dir, number, file_bytes, least_bytes)?;
        let before = std::mem::replace(&mut self.segment, segment.clone());
        self.at = 0;
        (self.next_batch, self.chain) = (last.header.number, last.header.chain);
        let placed = self.copy_body(&last.body);
        let start = self.make_room()?;
        let file_at = self.seal(start);
        let io = |error| WalError::io("write the last batch again to", dir, error);
        let wrote = segment.file.write_at(file_at as u64, &self.framed);
        wrote.and_then(|()| segment.file.sync_data()).map_err(io)?;
        segment.publish(disk, dir)?;

        let mut state = shared.lock();
        for Placed { group, pos, place } in placed {
            if let Some(log) = state.groups.get_mut(&group) {
                log.placed(pos, place);
            }
        }
        state.segments.insert(number, segment);
        drop(state);
        shared.lock_spares().next = number + 1;
        if last.is_alone() {
            return Ok(());
        }
        // Now the batch is cut off the previous segment, as if the log had moved on to the next one
        // by itself: release 0.1.0 refuses a batch that is there twice. It also refuses a segment
        // that is shorter than it was made, so the file gets its old size back; the space stays
        // free.
        let mut end = format::file_offset(last.header.synced as usize);
        if end % format::SECTOR_BYTES == format::TAG.len() {
            end -= format::TAG.len();
        }
        let cut = before.file.set_len(end as u64);
        cut.and_then(|()| before.file.set_len(before.file_bytes))
            .map_err(io)
    }

    /// Builds the body of a segment's first batch from that of another batch. Leaves out the small
    /// state of the groups, which such a batch gets anyway.
    fn copy_body(&mut self, body: &Bytes) -> Vec<Placed> {
        self.body.clear();
        let (mut placed, mut rest) = (Vec::new(), body.clone());
        while let Some((group, record, bytes)) = record::decode(&rest) {
            let raw = rest.split_to(bytes);
            match record {
                Record::State(_) => continue,
                Record::Entry(entry) | Record::Copy(entry) => placed.push(Placed {
                    group,
                    pos: entry.pos,
                    place: RecordLocation {
                        segment: self.segment.number,
                        at: (2 * HEADER_BYTES + self.body.len()) as u32,
                        bytes: bytes as u32,
                    },
                }),
                Record::Vote(_)
                | Record::TruncateAfter(_)
                | Record::Purge(_)
                | Record::Committed(_)
                | Record::Forget => {}
            }
            self.body.extend_from_slice(&raw);
        }
        placed
    }

    /// Writes and syncs `work`, and calls its callbacks. After an error every further call fails,
    /// too.
    fn process_work(&mut self, work: Work) -> Result<(), WalError> {
        let result = if std::mem::replace(&mut self.broken, true) {
            Err(self.refuse(work))
        } else {
            self.carry_out(work)
        };
        self.broken = result.is_err();
        result
    }

    fn refuse(&self, work: Work) -> WalError {
        let before = || io::Error::other("an earlier write failed");
        for done in work.requests.into_iter().filter_map(|request| request.done) {
            done(Err(before()));
        }
        WalError::io("write", &self.shared.config.dir, before())
    }

    fn carry_out(&mut self, work: Work) -> Result<(), WalError> {
        let Work {
            requests,
            copies,
            dead,
            closing: _,
        } = work;
        let mut dones = Vec::new();
        let written = if requests.is_empty() && copies.is_empty() {
            Ok(Vec::new())
        } else {
            self.shared.watchdog.begin_write(self.shared.clock.now());
            let written = self.write(requests, copies, &mut dones);
            self.shared.watchdog.end_write();
            written
        };
        let placed = match written {
            Ok(placed) => placed,
            Err(error) => {
                for done in dones {
                    done(Err(io::Error::other(error.to_string())));
                }
                return Err(error);
            }
        };
        let _guard = self.busy.start();
        for done in dones {
            done(Ok(()));
        }
        self.shared
            .finish(placed.into_iter().map(|p| (p.group, p.pos, p.place)), &dead);
        Ok(())
    }

    fn write(
        &mut self,
        requests: Vec<Request>,
        copies: Vec<ToCopy>,
        dones: &mut Vec<Done>,
    ) -> Result<Vec<Placed>, WalError> {
        let busy = self.busy.clone();
        let mut guard = Some(busy.start());
        self.body.clear();
        let mut placed = Vec::new();
        let mut records = 0;
        for Request {
            group,
            records: wanted,
            bytes: _,
            done,
        } in requests
        {
            dones.extend(done);
            records += wanted.len();
            for record in wanted {
                self.encode(group, &record, &mut placed);
            }
        }
        for ToCopy { group, pinned } in copies {
            let entry = self
                .shared
                .resolve(pinned)
                .map_err(|e| WalError::io("read", &self.shared.config.dir, e))?;
            self.encode(group, &Record::Copy(entry), &mut placed);
        }
        let start = self.make_room()?;
        // Until now places were offsets in the body.
        let body_at = (start + HEADER_BYTES) as u32;
        for p in &mut placed {
            p.place.segment = self.segment.number;
            p.place.at += body_at;
        }
        let file_at = self.seal(start);
        let batch_bytes = self.framed.len();
        self.write_zeros_ahead(file_at);
        let path = || super::segment::path(&self.shared.config.dir, self.segment.number);
        let metrics = &self.shared.metrics;
        metrics.batch_records.observe(records as f64);
        metrics.batch_bytes.observe(batch_bytes as f64);
        metrics.written_bytes.inc_by(batch_bytes as u64);
        let (batch, zeros) = self.framed.split_at(batch_bytes);
        let mut at = file_at;
        for piece in std::iter::once(batch).chain(zeros.chunks(ZEROS_PER_WRITE)) {
            let wrote = self.segment.file.write_at(at as u64, piece);
            wrote.map_err(|e| WalError::io("write", path(), e))?;
            at += piece.len();
        }
        guard.take();
        let before = self.shared.clock.now();
        if !Bug::AckBeforeSync.is_active() {
            waiting(|| self.segment.file.sync_data())
                .map_err(|e| WalError::io("sync", path(), e))?;
        }
        let took = self.shared.clock.now() - before;
        metrics.sync_seconds.observe(took.as_secs_f64());
        self.sync_time = (self.sync_time * 7 + took) / 8;
        Ok(placed)
    }

    /// Adds the next zeros to the batch in `framed`, which goes to `file_at`, if it is the first to
    /// reach beyond those written before.
    fn write_zeros_ahead(&mut self, file_at: usize) {
        let batch = self.framed.len();
        let end = file_at + batch;
        if end <= self.zeroed_to {
            return;
        }
        if batch <= ZEROED_BATCH_MAX {
            let zeroed = (end + ZEROS_AHEAD) / ZEROS_AHEAD * ZEROS_AHEAD;
            let zeroed = zeroed.min(self.segment.file_bytes as usize).max(end);
            self.framed.resize(zeroed - file_at, 0);
        }
        self.zeroed_to = file_at + self.framed.len();
    }

    fn encode(&mut self, group: GroupId, record: &Record, placed: &mut Vec<Placed>) {
        let at = self.body.len();
        let bytes = record::encode(group, record, &mut self.body);
        let place = RecordLocation {
            segment: 0,
            at: at as u32,
            bytes: bytes as u32,
        };
        if *record == Record::Forget {
            self.written.remove(&group);
            return;
        }
        let state = self.written.entry(group).or_default();
        match record {
            Record::Entry(LogEntry { pos, .. }) => {
                if state.last.is_none() {
                    state.start = pos.index;
                }
                state.last = Some(*pos);
                placed.push(Placed {
                    group,
                    pos: *pos,
                    place,
                });
            }
            Record::Copy(LogEntry { pos, .. }) => placed.push(Placed {
                group,
                pos: *pos,
                place,
            }),
            Record::Vote(vote) => state.vote = Some(*vote),
            Record::TruncateAfter(after) => state.truncate_after(*after),
            Record::Purge(upto) => {
                state.purged = Some(*upto);
                if next_index(state.last) <= upto.index {
                    state.last = Some(*upto);
                }
            }
            Record::Committed(pos) => state.committed = Some(*pos),
            Record::State(_) | Record::Forget => {}
        }
    }

    /// Moves to the next segment if the body does not fit into this one. If the batch is the first
    /// of its segment, adds the small state of all groups. Returns the stream offset of the batch.
    fn make_room(&mut self) -> Result<usize, WalError> {
        let start = format::batch_start(self.at);
        let fits = start + format::BATCH_OVERHEAD + self.body.len() <= self.segment.capacity();
        if fits && self.at > HEADER_BYTES {
            return Ok(start);
        }
        for (group, state) in &self.written {
            record::encode(*group, &Record::State(*state), &mut self.body);
        }
        let needed = HEADER_BYTES + format::BATCH_OVERHEAD + self.body.len();
        if !fits {
            self.segment = self.shared.take_spare(needed)?;
            self.zeroed_to = 0;
        }
        self.at = HEADER_BYTES;
        assert!(
            needed <= self.segment.capacity(),
            "sizes of requests are bounded so that a batch fits a segment"
        );
        Ok(HEADER_BYTES)
    }

    /// Builds the batch at stream offset `start` from the body, with the segment's header if it is
    /// the first. Returns the file offset to write `framed` at.
    fn seal(&mut self, start: usize) -> usize {
        assert!(
            start >= self.at,
            "a batch does not overwrite an earlier one"
        );
        self.stream.clear();
        let first = start == HEADER_BYTES;
        if first {
            let Segment {
                number, file_bytes, ..
            } = self.segment;
            let header = SegmentHeader {
                wal_id: self.wal_id,
                segment: number,
                file_bytes,
                first_batch: self.next_batch,
            };
            header.encode(&mut self.stream);
        }
        let batch_at = format::begin_batch(&mut self.stream);
        self.stream.extend_from_slice(&self.body);
        let header = BatchHeader {
            body_bytes: 0,
            number: self.next_batch,
            segment: self.segment.number,
            synced: start as u64,
            chain: self.chain,
            body_crc: 0,
        };
        let header = format::end_batch(&mut self.stream, batch_at, header, self.wal_id);
        self.at = start + header.batch_bytes();
        assert!(
            self.at <= self.segment.capacity(),
            "a batch ends within its segment"
        );
        self.next_batch += 1;
        self.chain = header.body_crc;
        format::frame(
            if first { 0 } else { start },
            &self.stream,
            &mut self.framed,
        )
    }
}

impl GroupState {
    fn truncate_after(&mut self, after: Option<u64>) {
        let end = after
            .map_or(0, |index| index + 1)
            .max(next_index(self.purged));
        if next_index(self.last) > end {
            // The term of the new last entry does not matter: only the index is checked at
            // start-up.
            self.last = end.checked_sub(1).map(|index| LogPos { term: 0, index });
        }
    }
}

impl Shared {
    /// Waits for something to write. False: the log has failed.
    fn wait_work(&self, active: u64) -> bool {
        let mut state = self.lock();
        loop {
            if state.broken.is_some() {
                return false;
            }
            if state.has_work(active, self.config.segments_max) || state.closing {
                return true;
            }
            state = self
                .work
                .thread
                .wait(state)
                .unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Whether there is work left for the log's thread.
    fn has_work(&self, active: u64) -> bool {
        self.lock().has_work(active, self.config.segments_max)
    }

    /// Approximate size of all queued requests.
    fn queued_bytes(&self) -> usize {
        self.lock().queue.iter().map(|request| request.bytes).sum()
    }

    /// Takes as much of the queue as fits into one batch and, with `upkeep`, the copies that free
    /// old segments. The caller must hold the writer: batches are written in the order in which
    /// they are taken.
    fn take_work(&self, active: u64, upkeep: bool) -> Work {
        let bytes_max = self.config.batch_bytes_max();
        let mut state = self.lock();
        let state = &mut *state;
        let (mut requests, mut bytes) = (Vec::new(), 0);
        while bytes < bytes_max
            && let Some(request) = state.queue.pop_front()
        {
            bytes += request.bytes;
            requests.push(request);
        }
        let drained = state.queue.is_empty();
        // Other members may have committed an entry before it is on disk here. With a committed
        // position beyond the end of its log, a group would not start.
        let is_written = |group: &GroupId| !state.queue.iter().any(|r| r.group == *group);
        let committed = state
            .lazy_committed
            .extract_if(.., |group, _| is_written(group));
        for (group, pos) in committed {
            requests.push(Request {
                group,
                records: vec![Record::Committed(pos)],
                bytes: 0,
                done: None,
            });
        }
        // The state in memory is ahead of the disk by what is queued, so it shows which segments
        // are dead only when nothing is queued.
        let upkeep = upkeep && drained;
        let dead = if upkeep {
            state.dead_segments(active)
        } else {
            Vec::new()
        };
        let copies = if upkeep {
            let victim = state.victim(active, self.config.segments_max);
            state.copies(victim, bytes_max as u64 / 2)
        } else {
            Vec::new()
        };
        let closing = state.closing && drained && copies.is_empty();
        self.metrics.queue.set(state.queue.len() as i64);
        Work {
            requests,
            copies,
            dead,
            closing,
        }
    }
}

impl super::State {
    fn has_work(&self, active: u64, segments_max: usize) -> bool {
        !self.queue.is_empty()
            || self.victim(active, segments_max).is_some()
            || !self.dead_segments(active).is_empty()
    }

    /// The oldest segment, if there are too many and copying its live entries helps.
    fn victim(&self, active: u64, segments_max: usize) -> Option<u64> {
        let (oldest, _) = self.segments.first_key_value()?;
        if self.segments.len() <= segments_max || *oldest == active {
            return None;
        }
        let live = self.groups.values().flat_map(|group| group.live().values());
        let live_bytes: u64 = live.map(|live| live.bytes).sum();
        // On a full disk segments are smaller than usual.
        let log_bytes: u64 = self.segments.values().map(|of| of.file_bytes).sum();
        // If more than half of the log is live, copying would only make more to copy: snapshots
        // have to free it.
        (live_bytes * 2 <= log_bytes).then_some(*oldest)
    }

    fn copies(&self, victim: Option<u64>, bytes_max: u64) -> Vec<ToCopy> {
        let Some(victim) = victim else {
            return Vec::new();
        };
        let mut copies = Vec::new();
        for (group, log) in &self.groups {
            for found in log.in_segment(victim, bytes_max) {
                copies.push(ToCopy {
                    group: *group,
                    pinned: self.pin(found),
                });
            }
            if !copies.is_empty() {
                break;
            }
        }
        copies
    }

    /// The oldest segments, up to the first one with a live entry.
    fn dead_segments(&self, active: u64) -> Vec<u64> {
        let is_live = |segment: &u64| {
            self.groups
                .values()
                .any(|group| group.live().contains_key(segment))
        };
        let old = self
            .segments
            .keys()
            .take_while(|segment| **segment != active);
        old.take_while(|segment| !is_live(segment))
            .copied()
            .collect()
    }
}
