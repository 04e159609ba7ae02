//! Peeks: a read of one arrangement at one timestamp, answered exactly once.

use crate::mailbox::lock;
use crate::pace::{Rest, is_piece_spent};
use crate::render::arrange::compile;
use crate::render::row_mfp::RowMfp;
use crate::shape::Shares;
use crate::traces::TraceEntry;
use crate::types::*;
use differential_dataflow::trace::cursor::CursorList;
use differential_dataflow::trace::{Cursor, Navigable, TraceReader};
use plan::Mfp;
use plan::lir::KeyValPermutation;
use protocol::compute::{Peek, PeekResponse, PeekRows, Refusal};
use repr::{Diff, GlobalId, Row, RowRef, SqlError, SqlState};
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

/// Receives the answer on a worker's thread or the caller's, so it must not block.
pub type Reply = Box<dyn FnOnce(PeekResponse) + Send>;

/// One worker's share of a peek. Dropping it unanswered refuses the peek, so that no client waits
/// for ever.
pub struct PeekTask {
    pub peek: Arc<Peek>,
    /// The keys that this worker owns, sorted; `None`: all rows.
    pub keys: Option<Vec<Row>>,
    to: Option<ReplyTo>,
}

/// Where the answer goes.
enum ReplyTo {
    /// The peek has only this share.
    Whole(Reply, Counted),
    Share(Arc<Mutex<Gather>>),
}

/// Combines the workers' answers.
struct Gather {
    left: usize,
    answer: PartialAnswer,
    reply: Option<(Reply, Counted)>,
}

/// The answers to the shares of a peek so far: of workers, or of processes.
pub struct PartialAnswer {
    limit: Option<u64>,
    bytes_max: u64,
    rows: Vec<(Row, Diff)>,
    bytes: u64,
    error: Option<SqlError>,
    refusal: Option<Refusal>,
}

/// Counts peeks that have not been answered.
#[derive(Clone, Default)]
pub struct PendingPeeks(Arc<AtomicUsize>);

/// Counts one pending peek while it lives.
struct Counted(PendingPeeks);

impl PendingPeeks {
    pub fn count(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    fn add(&self) -> Counted {
        self.0.fetch_add(1, Ordering::Relaxed);
        Counted(self.clone())
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl PeekTask {
    /// The whole peek, for a replica with a single worker.
    pub fn whole(mut peek: Peek, reply: Reply, pending: &PendingPeeks) -> PeekTask {
        PeekTask {
            keys: peek.target.keys.take(),
            peek: Arc::new(peek),
            to: Some(ReplyTo::Whole(reply, pending.add())),
        }
    }

    /// Splits a peek into shares, given the index and keys of each worker.
    pub fn split(
        peek: Arc<Peek>,
        shares: Shares,
        reply: Reply,
        pending: &PendingPeeks,
    ) -> Vec<(usize, PeekTask)> {
        let gather = Arc::new(Mutex::new(Gather {
            left: shares.len(),
            answer: PartialAnswer::new(&peek),
            reply: Some((reply, pending.add())),
        }));
        let task = |keys| PeekTask {
            peek: Arc::clone(&peek),
            keys,
            to: Some(ReplyTo::Share(Arc::clone(&gather))),
        };
        shares
            .into_iter()
            .map(|(worker, keys)| (worker, task(keys)))
            .collect()
    }

    pub fn answer(mut self, answer: PeekResponse) {
        self.give(answer);
    }

    fn give(&mut self, answer: PeekResponse) {
        match self.to.take() {
            None => {}
            Some(ReplyTo::Share(gather)) => Gather::add(&gather, answer),
            Some(ReplyTo::Whole(reply, counted)) => {
                drop(counted);
                reply(match (answer, self.peek.limit) {
                    (PeekResponse::Rows(mut part), Some(limit)) => {
                        cut(&mut part.rows, limit);
                        PeekResponse::Rows(part)
                    }
                    (answer, _) => answer,
                });
            }
        }
    }

    pub fn refuse(self, refusal: Refusal) {
        self.answer(PeekResponse::Refused(refusal));
    }
}

impl Drop for PeekTask {
    fn drop(&mut self) {
        self.give(PeekResponse::Refused(Refusal::Stopping));
    }
}

impl Gather {
    fn add(gather: &Mutex<Gather>, answer: PeekResponse) {
        let mut gather = lock(gather);
        gather.answer.add(answer);
        gather.left -= 1;
        if gather.left == 0
            && let Some((reply, counted)) = gather.reply.take()
        {
            let response = gather.answer.finish();
            drop((gather, counted));
            reply(response);
        }
    }
}

impl PartialAnswer {
    pub fn new(peek: &Peek) -> PartialAnswer {
        PartialAnswer {
            limit: peek.limit,
            bytes_max: peek.bytes_max,
            rows: vec![],
            bytes: 0,
            error: None,
            refusal: None,
        }
    }

    pub fn add(&mut self, share: PeekResponse) {
        match share {
            PeekResponse::Rows(mut part) => {
                self.bytes += part.rows.iter().map(|(row, _)| row_bytes(row)).sum::<u64>();
                if self.bytes <= self.bytes_max {
                    self.rows.append(&mut part.rows);
                }
            }
            PeekResponse::Error(error) => {
                if self.error.as_ref().is_none_or(|e| error < *e) {
                    self.error = Some(error);
                }
            }
            PeekResponse::Refused(refusal) => self.refusal = Some(refusal),
        }
    }

    /// One refusal refuses the peek, whatever the other shares say.
    pub fn is_refused(&self) -> bool {
        self.refusal.is_some()
    }

    /// Takes the answer to the whole peek.
    pub fn finish(&mut self) -> PeekResponse {
        match (self.refusal, self.error.take()) {
            (Some(refusal), _) => PeekResponse::Refused(refusal),
            (None, Some(error)) => PeekResponse::Error(error),
            (None, None) if self.bytes > self.bytes_max => {
                PeekResponse::Error(too_large(self.bytes_max))
            }
            (None, None) => {
                let mut rows = std::mem::take(&mut self.rows);
                if let Some(limit) = self.limit {
                    cut(&mut rows, limit);
                }
                PeekResponse::Rows(PeekRows { rows })
            }
        }
    }
}

/// What a row counts towards the answer's size limit.
pub fn row_bytes(row: &Row) -> u64 {
    row.byte_len() as u64 + 16
}

fn too_large(bytes_max: u64) -> SqlError {
    SqlError::new(
        SqlState::CONFIGURATION_LIMIT_EXCEEDED,
        format!("result is larger than {bytes_max} bytes"),
    )
    .with_hint("Add a filter or a limit, or read the result through a cursor.")
}

/// Truncates the rows to `limit`, counting multiplicities.
fn cut(rows: &mut Vec<(Row, Diff)>, limit: u64) {
    let mut left = limit;
    rows.retain_mut(|(_, count)| {
        let keep = (*count as u64).min(left);
        left -= keep;
        *count = keep as Diff;
        keep > 0
    });
}

/// The compiled MFPs of recent peeks.
#[derive(Default)]
pub struct MfpCache {
    compiled: HashMap<(GlobalId, usize), (Arc<Mfp>, RowMfp)>,
}

/// Maximum number of compiled MFPs. Prepared statements share theirs; others are used once.
const COMPILED_MAX: usize = 256;

impl MfpCache {
    fn get(&mut self, id: GlobalId, mfp: &Arc<Mfp>, split: &KeyValPermutation) -> &mut RowMfp {
        if self.compiled.len() > COMPILED_MAX {
            self.compiled.clear();
        }
        // The address identifies the MFP because the cache keeps it alive.
        let key = (id, Arc::as_ptr(mfp) as usize);
        let (_, compiled) = self
            .compiled
            .entry(key)
            .or_insert_with(|| (Arc::clone(mfp), compile(split, mfp)));
        compiled
    }

    pub fn forget(&mut self, id: GlobalId) {
        self.compiled.retain(|(cached, _), _| *cached != id);
    }
}

/// The result of a peek so far.
struct Answer {
    rows: Vec<(Row, Diff)>,
    count: u64,
    bytes: u64,
    error: Option<SqlError>,
}

impl Answer {
    fn new() -> Self {
        Answer {
            rows: vec![],
            count: 0,
            bytes: 0,
            error: None,
        }
    }

    /// Adds an arranged row that occurs `count` times.
    fn add(&mut self, mfp: &mut RowMfp, parts: &[RowRef<'_>], count: WideDiff, ts: T) {
        let count = match count.count() {
            Ok(count) => count,
            Err(too_many) => return self.fail(too_many),
        };
        if count < 0 {
            tracing::error!(count, "a row of an arrangement has a negative multiplicity");
            self.fail(SqlError::new(
                SqlState::INTERNAL_ERROR,
                "a row has a negative multiplicity",
            ));
            return;
        }
        match mfp.evaluate(parts, ts) {
            Ok(Some((row, presence))) if presence.from == ts => {
                self.bytes += row_bytes(&row);
                self.count = self.count.saturating_add(count as u64);
                self.rows.push((row, count));
            }
            Ok(_) => {}
            Err(error) => self.fail(error),
        }
    }

    fn fail(&mut self, error: SqlError) {
        if self.error.as_ref().is_none_or(|e| error < *e) {
            self.error = Some(error);
        }
    }

    /// Whether the rest of the arrangement cannot change the answer any more.
    fn is_full(&self, peek: &Peek) -> bool {
        self.bytes > peek.bytes_max || peek.limit.is_some_and(|limit| self.count >= limit)
    }

    fn into_response(self, peek: &Peek) -> PeekResponse {
        match self.error {
            Some(error) => PeekResponse::Error(error),
            None if self.bytes > peek.bytes_max => PeekResponse::Error(too_large(peek.bytes_max)),
            None => PeekResponse::Rows(PeekRows { rows: self.rows }),
        }
    }
}

/// Answers peeks of one arrangement that is complete at all their times; key lookups share one
/// pass. The returned scans take longer and are continued later.
pub fn answer(
    id: GlobalId,
    trace: &mut TraceEntry,
    tasks: Vec<PeekTask>,
    cache: &mut MfpCache,
) -> Vec<Scan> {
    let may_fail = trace.holds_errors();
    let mut scans = vec![];
    let mut lookups = Vec::with_capacity(tasks.len());
    for task in tasks {
        let error = may_fail.then(|| trace.error_at(task.peek.ts)).flatten();
        if let Some(error) = error {
            task.answer(PeekResponse::Error(error));
        } else if task.keys.is_some() {
            lookups.push(task);
        } else {
            scans.push(Scan::new(task, trace));
        }
    }
    if !lookups.is_empty() {
        look_up(id, trace, lookups, cache, &mut scans);
    }
    scans
}

fn look_up(
    id: GlobalId,
    trace: &mut TraceEntry,
    tasks: Vec<PeekTask>,
    cache: &mut MfpCache,
    scans: &mut Vec<Scan>,
) {
    let mut answers: Vec<Answer> = tasks.iter().map(|_| Answer::new()).collect();
    let mut requests: Vec<(&Row, usize)> = tasks
        .iter()
        .enumerate()
        .flat_map(|(i, task)| task.keys.iter().flatten().map(move |key| (key, i)))
        .collect();
    requests.sort_unstable();
    requests.dedup();
    plan::effort::take_spent();
    let (mut cursor, storage) = trace.oks.cursor();
    // How many more values each peek may read in this pass.
    let mut left: Vec<usize> = vec![VALUES_AT_ONCE; tasks.len()];
    for (key, i) in requests {
        if left[i] == 0 {
            continue;
        }
        let peek = &tasks[i].peek;
        cursor.seek_key(&storage, key.as_ref());
        if cursor.get_key(&storage) == Some(key.as_ref()) {
            let mfp = cache.get(id, &peek.mfp, &trace.split);
            cursor.rewind_vals(&storage);
            left[i] -= add_values(&mut cursor, &storage, peek, mfp, left[i], &mut answers[i]);
            if is_piece_spent()
                && (cursor.val_valid(&storage)
                    || tasks[i].keys.as_ref().is_some_and(|keys| keys.len() > 1))
            {
                left[i] = 0;
            }
        }
    }
    drop((cursor, storage));
    for (i, (task, answer)) in tasks.into_iter().zip(answers).enumerate() {
        if left[i] == 0 {
            // The scan starts over: little has been read so far.
            scans.push(Scan::new(task, trace));
            continue;
        }
        let response = answer.into_response(&task.peek);
        task.answer(response);
    }
}

/// A lookup that finds more values than this is done in pieces.
const VALUES_AT_ONCE: usize = 1 << 10;
/// Keys and values read between two clock checks.
const PIECE: usize = 128;

/// A read of a whole arrangement or of many values, in progress. It reads the batches that the
/// arrangement had when the scan began.
pub struct Scan {
    task: PeekTask,
    split: Rc<KeyValPermutation>,
    cursor: CursorList<<RowBatch as Navigable>::Cursor>,
    batches: Vec<RowBatch>,
    /// Whether the cursor's current key is to be read.
    is_wanted: bool,
    /// For lookups: the number of keys already searched for.
    looked_up: usize,
    is_over: bool,
    answer: Answer,
    rest: Rest,
}

impl Scan {
    fn new(mut task: PeekTask, trace: &mut TraceEntry) -> Scan {
        if let Some(keys) = &mut task.keys {
            keys.sort_unstable();
            keys.dedup();
        }
        let (cursor, batches) = trace.oks.cursor();
        Scan {
            is_wanted: task.keys.is_none(),
            task,
            split: Rc::clone(&trace.split),
            cursor,
            batches,
            looked_up: 0,
            is_over: false,
            answer: Answer::new(),
            rest: Rest::default(),
        }
    }

    pub fn task(&self) -> &PeekTask {
        &self.task
    }

    pub fn rest(&self) -> &Rest {
        &self.rest
    }

    pub fn into_task(self) -> PeekTask {
        self.task
    }

    pub fn is_over(&self) -> bool {
        self.is_over
    }

    /// Reads a piece; returns false if there is nothing left.
    pub fn resume_work(&mut self, cache: &mut MfpCache) -> bool {
        let Scan {
            task,
            split,
            cursor,
            batches,
            is_wanted,
            looked_up,
            is_over,
            answer,
            rest: _,
        } = self;
        let peek = &task.peek;
        let mfp = cache.get(peek.target.id, &peek.mfp, split);
        let mut left = PIECE;
        while left > 0 && !*is_over && !is_piece_spent() {
            left -= 1;
            if *is_wanted && cursor.val_valid(batches) {
                left -= add_values(cursor, batches, peek, mfp, left, answer);
                *is_over = answer.is_full(peek);
                continue;
            }
            match &task.keys {
                None => {
                    if cursor.key_valid(batches) {
                        cursor.step_key(batches);
                    }
                    *is_over = !cursor.key_valid(batches);
                }
                Some(keys) => match keys.get(*looked_up) {
                    None => *is_over = true,
                    Some(key) => {
                        *looked_up += 1;
                        cursor.seek_key(batches, key.as_ref());
                        *is_wanted = cursor.get_key(batches) == Some(key.as_ref());
                    }
                },
            }
        }
        !*is_over
    }

    pub fn answer(self) {
        let response = self.answer.into_response(&self.task.peek);
        self.task.answer(response);
    }
}

/// Adds the next values of the cursor's key as of the peek's time; returns how many were read.
fn add_values<C>(
    cursor: &mut C,
    storage: &C::Storage,
    peek: &Peek,
    mfp: &mut RowMfp,
    values_max: usize,
    answer: &mut Answer,
) -> usize
where
    C: for<'a> Cursor<
            Key<'a> = RowRef<'a>,
            Val<'a> = RowRef<'a>,
            TimeGat<'a> = &'a T,
            DiffGat<'a> = &'a WideDiff,
        >,
{
    let key = cursor.key(storage);
    let mut values = 0;
    while values < values_max
        && !is_piece_spent()
        && !answer.is_full(peek)
        && let Some(value) = cursor.get_val(storage)
    {
        values += 1;
        let mut count = WideDiff::ZERO;
        cursor.map_times(storage, |time, diff| {
            if *time <= peek.ts {
                count += *diff;
            }
        });
        if count != WideDiff::ZERO {
            answer.add(mfp, &[key, value], count, peek.ts);
        }
        cursor.step_val(storage);
    }
    values
}
