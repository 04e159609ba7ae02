//! Runs a pipeline on several threads, for a consumer that takes all its rows in any order.
//!
//! The rows of the source are divided into *morsels*, and each thread takes one after another. A short source may
//! still mean much work, if its rows are looked up in indexes or find many partners. So one thread begins alone,
//! and others join it once the morsels so far suggest that enough work is left. The inputs of a union are shared one
//! after another.

use super::pipeline::{Pipeline, PipelineDriver, RowBuffer, Source, Step};
use super::work::Runner;
use super::{Next, Parts, Query, RowSink};
use plan::effort;
use plan::guard::guarded;
use plan::mfp::Mfp;
use repr::{Diff, RowRef, SqlError};
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// A thread is started for each such amount of work, in scanned rows. It is also the largest morsel.
const THREAD_ROWS: usize = 16 * 1024;
/// A smaller source is divided into this many morsels, so that the threads end at about the same time.
const MORSELS_MIN: usize = 32;
/// A row that a step finds costs about as much as this many scanned rows.
const FOUND_ROW_COST: usize = 8;

/// The consumer of a shared pipeline. Each thread gives its rows to a state of its own.
pub(super) struct Consumer<'c, S> {
    pub begin: &'c (dyn Fn() -> S + Sync),
    pub take: &'c (dyn Fn(&mut S, RowRef<'_>, Diff) -> Result<(), SqlError> + Sync),
    /// The block that `take` evaluates first, if any.
    pub block: Option<&'c Mfp>,
    /// Whether a single state would pass on the rows in their order.
    pub keeps_order: bool,
    /// Whether there may be more than one state.
    pub is_divisible: bool,
}

/// A consumer with the states that no thread is using.
struct SharedConsumer<'c, S> {
    consumer: Consumer<'c, S>,
    idle: Mutex<Vec<S>>,
}

impl Query<'_> {
    /// Returns the states, one at least. Which of them gets which row differs from time to time.
    pub fn share<S: Send>(
        &self,
        pipeline: &Pipeline<'_>,
        consumer: Consumer<'_, S>,
    ) -> Result<Vec<S>, SqlError> {
        let shared = SharedConsumer {
            idle: Mutex::new(vec![(consumer.begin)()]),
            consumer,
        };
        self.share_input(pipeline, &[], &shared)?;
        Ok(std::mem::take(&mut *lock(&shared.idle)))
    }

    /// `unions` has the steps that follow those of the pipeline, the nearest first.
    fn share_input<S: Send>(
        &self,
        pipeline: &Pipeline<'_>,
        unions: &[&[Step<'_>]],
        consumer: &SharedConsumer<'_, S>,
    ) -> Result<(), SqlError> {
        let steps = [&[&pipeline.steps[..]], unions].concat();
        let relation = match &pipeline.source {
            Source::Relation(id) => self.env.relations.parts(*id)?,
            _ => None,
        };
        let parts = match &pipeline.source {
            Source::Several(inputs) => {
                return inputs.iter().try_for_each(|input| {
                    // A short input ends before its first check.
                    self.runner.spend(0)?;
                    self.share_input(input, &steps, consumer)
                });
            }
            Source::Relation(_) => relation.as_deref(),
            // Gathered rows may be those of a VALUES list or a series, whose order only a join may disturb.
            Source::Rows(rows) => {
                let joins = steps.iter().any(|of| of.iter().any(Step::is_join));
                (joins || !consumer.consumer.keeps_order).then_some(&**rows as &dyn Parts)
            }
            Source::Index { .. } | Source::Run(_) | Source::GraceJoin(_) | Source::Recursive(_) => {
                None
            }
        };
        // A relation that is read in order is shared only if its scan alone is worth it.
        let rows_min = match (self.in_order, &relation) {
            (false, _) => MORSELS_MIN,
            (true, Some(_)) => 2 * THREAD_ROWS,
            (true, None) => usize::MAX,
        };
        match parts.filter(|parts| consumer.consumer.is_divisible && parts.count() >= rows_min) {
            Some(parts) => self.share_morsels(parts, &steps, consumer),
            None => consumer.read(self.runner, &steps, &mut |sink| {
                self.read_source(&pipeline.source, sink).map(drop)
            }),
        }
    }

    fn share_morsels<S: Send>(
        &self,
        parts: &dyn Parts,
        steps: &[&[Step<'_>]],
        consumer: &SharedConsumer<'_, S>,
    ) -> Result<(), SqlError> {
        let (runner, count, next) = (self.runner, parts.count(), AtomicUsize::new(0));
        let morsel_rows = count.div_ceil(MORSELS_MIN).min(THREAD_ROWS);
        let read_while = |goes_on: &dyn Fn() -> bool| {
            consumer.read(runner, steps, &mut |sink| {
                while goes_on()
                    && let first = next.fetch_add(morsel_rows, Ordering::Relaxed)
                    && first < count
                {
                    parts.scan(first..count.min(first + morsel_rows), sink)?;
                }
                Ok(())
            })
        };
        let work_before = runner.work();
        let threads = || {
            let done = next.load(Ordering::Relaxed).min(count);
            let found = ((runner.work() - work_before) as usize).saturating_sub(done);
            let row_cost = 1 + found.saturating_mul(FOUND_ROW_COST) / done.max(1);
            let left = count - done;
            (left.saturating_mul(row_cost) / THREAD_ROWS).min(left.div_ceil(morsel_rows))
        };
        if threads() < 2 {
            read_while(&|| threads() < 2)?;
        }
        if next.load(Ordering::Relaxed) >= count {
            return Ok(());
        }
        let (failure, interrupt) = (Mutex::new(None), effort::current());
        self.env.threads.share(threads().max(1) - 1, &|| {
            let read = || guarded(|| read_while(&|| true));
            let result = match interrupt.clone() {
                Some(interrupt) => effort::interruptible(interrupt, read),
                None => read(),
            };
            if let Err(error) = result {
                next.store(count, Ordering::Relaxed);
                lock(&failure).get_or_insert(error);
            }
        });
        lock(&failure).take().map_or(Ok(()), Err)
    }
}

impl<S> SharedConsumer<'_, S> {
    /// Takes the rows of a source through each list of steps, on this thread.
    fn read(
        &self,
        runner: Runner<'_>,
        steps: &[&[Step<'_>]],
        source: &mut dyn FnMut(RowSink<'_>) -> Result<(), SqlError>,
    ) -> Result<(), SqlError> {
        let Consumer {
            begin, take, block, ..
        } = &self.consumer;
        let idle = lock(&self.idle).pop();
        let mut state = idle.unwrap_or_else(begin);
        // A profile enters the outer operators first, and leaves them last.
        let drivers = steps.iter().rev().map(|of| PipelineDriver::new(runner, of));
        let mut drivers = Vec::from_iter(drivers);
        drivers.reverse();
        let (first, later) = drivers.split_first_mut().expect("a pipeline has steps");
        let first_step = steps.iter().find_map(|steps| steps.first());
        let block = first_step.map_or(*block, Step::block);
        let mut take = |row: RowRef<'_>, diff| take(&mut state, row, diff).map(|()| Next::More);
        let source = |sink: RowSink<'_>| source(sink).map(|()| Next::More);
        if later.is_empty() {
            first.scan(block, source, &mut take)?;
        } else {
            first.scan(block, source, &mut |row, diff| {
                pass_on(later, row, diff, &mut take)
            })?;
        }
        lock(&self.idle).push(state);
        Ok(())
    }
}

fn pass_on(
    drivers: &mut [PipelineDriver<'_>],
    row: RowRef<'_>,
    diff: Diff,
    sink: RowSink<'_>,
) -> Result<Next, SqlError> {
    let Some((next, later)) = drivers.split_first_mut() else {
        return sink(row, diff);
    };
    next.take(row, diff, &mut |row, diff| pass_on(later, row, diff, sink))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Parts for RowBuffer {
    fn count(&self) -> usize {
        self.rows.len()
    }

    fn scan(&self, numbers: Range<usize>, sink: RowSink<'_>) -> Result<Next, SqlError> {
        for at in numbers {
            if sink(self.rows.get(at), self.diffs.get(at))? == Next::Enough {
                return Ok(Next::Enough);
            }
        }
        Ok(Next::More)
    }
}
