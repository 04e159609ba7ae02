//! Pipelines: a source of rows, and the steps that each row is pushed through to a sink.
//!
//! ```text
//! Filter a.v + b.v > 0 (Join on a.x = b.x (a, b))
//!
//! source   scan a
//! step     Block: put the key x first
//! step     Join: probe the hash table of b, filter a.v + b.v > 0
//! sink     the caller, or a buffer
//! ```
//!
//! A step handles one row at a time and keeps no state between rows. So nothing is buffered between
//! steps, a sink can stop the scan early (`Next::Enough`), and threads can run the same steps on
//! different parts of a relation (`sharing`). An operator that needs all its input, such as grouping, is the
//! sink of one pipeline and the source of the next.
//!
//! Each row has a multiplicity, which Negate makes negative. A pipeline that may have such rows is
//! *signed*. It must be consolidated before an operator that cannot take a row back, such as
//! grouping or a limit. Parallel scans deliver rows in no fixed order.

use super::access::LocalPath;
use super::evaluator::Evaluator;
use super::lookup::Lookup;
use super::memory::{QueryMemory, Reservation};
use super::prefilter::Prefilter;
use super::probe::Probe;
use super::profile::{Counter, OperatorGuard, enter_source};
use super::recursive::Recursion;
use super::sharing::Consumer;
use super::spill::join::GraceJoin;
use super::spill::run::{Run, RunReader};
use super::spill::spool::{Materialized, Spool};
use super::work::{Runner, Ticks};
use super::{Next, OpenIndex, Parts, Query, RowSink};
use plan::mfp::{Mfp, MfpPlan};
use plan::scalar::ScalarExpr;
use plan::scalar::eval::EvalCtx;
use plan::table_func::TableFunc;
use repr::{Diff, GlobalId, Row, RowArena, RowList, RowPacker, RowRef, SqlError};
use std::sync::Arc;

pub(super) struct Pipeline<'q> {
    pub source: Source<'q>,
    pub steps: Vec<Step<'q>>,
    /// Whether rows may have negative multiplicities.
    pub is_signed: bool,
}

pub(super) enum Source<'q> {
    Relation(GlobalId),
    /// The rows of a relation that indexes find, and about how many they are.
    Index {
        path: LocalPath<'q>,
        rows: u64,
    },
    Rows(Arc<RowBuffer>),
    Run(Arc<Run>),
    GraceJoin(Box<GraceJoin>),
    /// One after another.
    Several(Vec<Pipeline<'q>>),
    /// What is found in steps, each of which reads the rows of the one before.
    Recursive(Box<Recursion<'q>>),
}

pub(super) enum Step<'q> {
    Block(MfpPlan),
    Negate,
    FlatMap {
        func: TableFunc,
        args: Vec<ScalarExpr>,
    },
    /// Each row begins with a key of so many columns. What follows goes on with each row that the
    /// lookup has for the key.
    Join {
        key: usize,
        with: Lookup,
        then: MfpPlan,
    },
    /// The same with the rows of a relation, of which `found` leaves what matters.
    Find {
        key: usize,
        with: Box<dyn OpenIndex + 'q>,
        found: Box<MfpPlan>,
        then: MfpPlan,
    },
    /// Each row goes on with the rows that an index has for it.
    Probe(Box<Probe<'q>>),
    /// Goes on with what follows the key if the lookup has no row for it.
    AntiJoin {
        key: usize,
        by: Lookup,
    },
    /// The same if the relation has none that `found` keeps.
    IndexAntiJoin {
        key: usize,
        from: Box<dyn OpenIndex + 'q>,
        found: MfpPlan,
    },
    /// Goes on with what follows the key, and with the first row of the relation that `found` keeps.
    IndexSemiJoin {
        key: usize,
        from: Box<dyn OpenIndex + 'q>,
        found: MfpPlan,
    },
    Count(Counter<'q>),
}

impl Step<'_> {
    /// The block, if the step is nothing else.
    pub fn block(&self) -> Option<&Mfp> {
        let Step::Block(block) = self else {
            return None;
        };
        Some(block.mfp())
    }

    pub fn is_join(&self) -> bool {
        match self {
            Step::Block(_) | Step::Negate | Step::FlatMap { .. } | Step::Count(_) => false,
            Step::Join { .. }
            | Step::Find { .. }
            | Step::Probe(_)
            | Step::AntiJoin { .. }
            | Step::IndexAntiJoin { .. }
            | Step::IndexSemiJoin { .. } => true,
        }
    }
}

/// Rows that were gathered, with how often each occurs.
pub(super) struct RowBuffer {
    pub rows: RowList,
    pub diffs: Diffs,
    held: Reservation,
}

/// Nearly always all of them are 1.
#[derive(Default)]
pub(super) struct Diffs(Vec<Diff>);

impl Diffs {
    #[inline]
    pub fn push(&mut self, before: usize, diff: Diff) {
        if !self.0.is_empty() {
            self.0.push(diff);
        } else if diff != 1 {
            self.0.resize(before, 1);
            self.0.push(diff);
        }
    }

    #[inline]
    pub fn get(&self, row: usize) -> Diff {
        if self.0.is_empty() { 1 } else { self.0[row] }
    }
}

impl RowBuffer {
    /// What a row takes beyond its bytes.
    pub const ROW_BYTES: usize = size_of::<usize>();

    pub fn new(memory: &QueryMemory) -> RowBuffer {
        RowBuffer {
            rows: RowList::new(),
            diffs: Diffs::default(),
            held: memory.held(),
        }
    }

    pub fn of(rows: &[(Row, Diff)], memory: &QueryMemory) -> Result<RowBuffer, SqlError> {
        let mut gathered = RowBuffer::new(memory);
        for (row, diff) in rows {
            gathered.push(row.as_ref(), *diff)?;
        }
        Ok(gathered)
    }

    /// For rows that cannot spill.
    #[inline]
    pub fn push(&mut self, row: RowRef<'_>, diff: Diff) -> Result<(), SqlError> {
        self.held.add(row.byte_len() + Self::ROW_BYTES)?;
        self.diffs.push(self.rows.len(), diff);
        self.rows.push(row);
        Ok(())
    }

    /// Adds a row, and reserves `extra_bytes` beside it. The caller checks [`RowBuffer::is_full`].
    #[inline]
    pub fn grow(
        &mut self,
        row: RowRef<'_>,
        diff: Diff,
        extra_bytes: usize,
    ) -> Result<(), SqlError> {
        self.held
            .grow(row.byte_len() + Self::ROW_BYTES + extra_bytes)?;
        self.diffs.push(self.rows.len(), diff);
        self.rows.push(row);
        Ok(())
    }

    #[inline]
    pub fn is_full(&self) -> bool {
        self.held.is_full()
    }

    /// Adds what another thread has gathered.
    pub fn append(&mut self, mut more: RowBuffer) -> Result<(), SqlError> {
        let bytes = more.held.bytes();
        more.held.clear();
        self.held.grow(bytes)?;
        for at in 0..more.rows.len() {
            self.diffs.push(self.rows.len() + at, more.diffs.get(at));
        }
        self.rows.append(&more.rows);
        Ok(())
    }

    pub fn iter(&self) -> impl Iterator<Item = (RowRef<'_>, Diff)> {
        (0..self.rows.len()).map(|at| (self.rows.get(at), self.diffs.get(at)))
    }
}

/// What a step needs for one row at a time.
#[derive(Default)]
struct Scratch {
    /// For the block that makes the step's output.
    output_block: Evaluator,
    /// For the block over the rows that an index finds.
    found_block: Evaluator,
    found: RowPacker,
    row: RowPacker,
}

impl<'q> Pipeline<'q> {
    pub fn new(source: Source<'q>) -> Self {
        Pipeline {
            source,
            steps: vec![],
            is_signed: false,
        }
    }

    pub fn of_rows(rows: RowBuffer) -> Self {
        Pipeline::new(Source::Rows(Arc::new(rows)))
    }

    /// Rows that may be read elsewhere, too. Those of a binding may be the part of a union that is
    /// subtracted.
    pub fn of_shared(rows: Materialized) -> Self {
        let is_signed = match &rows {
            Materialized::Memory(rows) => rows.diffs.0.iter().any(|diff| *diff < 1),
            Materialized::Disk(run) => run.is_signed,
        };
        Pipeline {
            is_signed,
            ..rows.into_pipeline()
        }
    }
}

/// Pushes rows through the steps, on one thread.
pub(super) struct PipelineDriver<'r> {
    runner: Runner<'r>,
    steps: &'r [Step<'r>],
    scratch: Vec<Scratch>,
    ticks: Ticks<'r>,
    _source: Option<OperatorGuard<'r>>,
}

impl<'r> PipelineDriver<'r> {
    pub fn new(runner: Runner<'r>, steps: &'r [Step<'r>]) -> Self {
        let mut scratch = Vec::new();
        scratch.resize_with(steps.len(), Scratch::default);
        PipelineDriver {
            runner,
            steps,
            scratch,
            ticks: runner.ticks(),
            _source: enter_source(steps),
        }
    }

    /// Takes all rows of a source. `block` is the first that they meet, here or in the sink.
    pub fn scan(
        &mut self,
        block: Option<&Mfp>,
        source: impl FnOnce(RowSink<'_>) -> Result<Next, SqlError>,
        sink: RowSink<'_>,
    ) -> Result<Next, SqlError> {
        let mut prefilter = Prefilter::new(block, self.runner.ctx);
        let next = source(&mut |row, diff| {
            self.ticks.tick()?;
            prefilter.push(row, diff, |row, diff| self.take_counted(row, diff, sink))
        })?;
        match next {
            Next::More => prefilter.flush(&mut |row, diff| self.take_counted(row, diff, sink)),
            Next::Enough => Ok(Next::Enough),
        }
    }

    #[inline]
    pub fn take(
        &mut self,
        row: RowRef<'_>,
        diff: Diff,
        sink: RowSink<'_>,
    ) -> Result<Next, SqlError> {
        self.ticks.tick()?;
        self.take_counted(row, diff, sink)
    }

    /// For a row that has been counted as work already.
    #[inline]
    pub fn take_counted(
        &mut self,
        row: RowRef<'_>,
        diff: Diff,
        sink: RowSink<'_>,
    ) -> Result<Next, SqlError> {
        let ticks = &mut self.ticks;
        self.runner
            .push(self.steps, row, diff, &mut self.scratch, ticks, sink)
    }
}

impl Query<'_> {
    /// Shows `sink` what comes out of a pipeline.
    pub fn run(&self, pipeline: &Pipeline<'_>, sink: RowSink<'_>) -> Result<Next, SqlError> {
        // Another source would do more work for the rows that a prefilter reads ahead.
        let is_scan = matches!(pipeline.source, Source::Relation(_));
        let block = pipeline
            .steps
            .first()
            .filter(|_| is_scan)
            .and_then(Step::block);
        let source = |sink: RowSink<'_>| self.read_source(&pipeline.source, sink);
        PipelineDriver::new(self.runner, &pipeline.steps).scan(block, source, sink)
    }

    pub fn read_source(&self, source: &Source<'_>, sink: RowSink<'_>) -> Result<Next, SqlError> {
        match source {
            Source::Relation(id) => {
                let parts = if self.in_order {
                    None
                } else {
                    self.env.relations.parts(*id)?
                };
                match parts {
                    Some(parts) => parts.scan(0..parts.count(), sink),
                    None => self.env.relations.scan(*id, sink),
                }
            }
            Source::Index { path, .. } => path.read(sink),
            Source::Rows(rows) => rows.scan(0..rows.count(), sink),
            Source::Run(run) => {
                let mut reader = RunReader::new(Arc::clone(run));
                while let Some((row, diff)) = reader.next_row()? {
                    if sink(row, diff)? == Next::Enough {
                        return Ok(Next::Enough);
                    }
                }
                Ok(Next::More)
            }
            Source::GraceJoin(join) => join.run(self, sink),
            Source::Recursive(recursion) => self.repeat(recursion, sink),
            Source::Several(pipelines) => {
                for input in pipelines {
                    if self.run(input, sink)? == Next::Enough {
                        return Ok(Next::Enough);
                    }
                }
                Ok(Next::More)
            }
        }
    }

    /// Gathers what comes out of a pipeline.
    pub fn gather(&self, pipeline: &Pipeline<'_>) -> Result<Materialized, SqlError> {
        self.gather_reserving(pipeline, 0)
    }

    /// The same, for rows that will each need so many bytes more if they stay in memory.
    pub fn gather_reserving(
        &self,
        pipeline: &Pipeline<'_>,
        extra_row_bytes: usize,
    ) -> Result<Materialized, SqlError> {
        if let (Source::Run(run), []) = (&pipeline.source, &pipeline.steps[..]) {
            return Ok(Materialized::Disk(Arc::clone(run)));
        }
        let memory = &self.memory;
        let begin = || Spool::reserving(memory, extra_row_bytes);
        if self.in_order {
            let mut all = begin();
            self.run(pipeline, &mut |row, diff| {
                all.push(row, diff)?;
                Ok(Next::More)
            })?;
            return all.finish();
        }
        let consumer = Consumer {
            begin: &begin,
            take: &|gathered, row, diff| gathered.push(row, diff),
            block: None,
            keeps_order: true,
            is_divisible: true,
        };
        let gathered = self.share(pipeline, consumer)?;
        Spool::concat(memory, gathered)
    }
}

impl Runner<'_> {
    /// Takes a row through the steps that are left.
    fn push(
        &self,
        steps: &[Step<'_>],
        row: RowRef<'_>,
        diff: Diff,
        scratch: &mut [Scratch],
        ticks: &mut Ticks<'_>,
        sink: RowSink<'_>,
    ) -> Result<Next, SqlError> {
        let (Some((step, steps)), Some((own, scratch))) =
            (steps.split_first(), scratch.split_first_mut())
        else {
            return sink(row, diff);
        };
        match step {
            Step::Block(block) => {
                own.row.clear();
                if own
                    .output_block
                    .evaluate(block, self.ctx, &[row], &mut own.row)?
                {
                    let row = own.row.as_row_ref();
                    self.push(steps, row, diff, scratch, ticks, sink)
                } else {
                    Ok(Next::More)
                }
            }
            Step::Count(counter) => counter.pass(diff, &mut || {
                self.push(steps, row, diff, scratch, ticks, sink)
            }),
            Step::Negate => {
                let diff = diff.checked_neg().ok_or_else(SqlError::too_many_rows)?;
                self.push(steps, row, diff, scratch, ticks, sink)
            }
            Step::FlatMap { func, args } => {
                let arena = RowArena::new();
                let columns = row.unpack();
                let values = args
                    .iter()
                    .map(|arg| arg.eval(self.ctx, &columns, &arena))
                    .collect::<Result<Vec<_>, _>>()?;
                for (added, times) in func.eval(self.ctx, &values)? {
                    ticks.tick()?;
                    own.row.clear();
                    own.row.extend_row(row);
                    own.row.extend_row(added.as_ref());
                    let row = own.row.as_row_ref();
                    let diff = multiply_diffs(diff, times)?;
                    if self.push(steps, row, diff, scratch, ticks, sink)? == Next::Enough {
                        return Ok(Next::Enough);
                    }
                }
                Ok(Next::More)
            }
            Step::Join { key, with, then } => {
                let (key, rest) = split(row, *key);
                for (found, times) in with.find(key) {
                    ticks.tick()?;
                    own.row.clear();
                    if !own
                        .output_block
                        .evaluate(then, self.ctx, &[rest, found], &mut own.row)?
                    {
                        continue;
                    }
                    let row = own.row.as_row_ref();
                    let diff = multiply_diffs(diff, times)?;
                    if self.push(steps, row, diff, scratch, ticks, sink)? == Next::Enough {
                        return Ok(Next::Enough);
                    }
                }
                Ok(Next::More)
            }
            Step::Find {
                key,
                with,
                found,
                then,
            } => {
                let (key, rest) = split(row, *key);
                if key.iter().any(|value| value.is_null()) {
                    return Ok(Next::More);
                }
                let Scratch {
                    output_block,
                    found_block,
                    found: packed,
                    row,
                } = own;
                with.find(key, &mut |read, times| {
                    ticks.tick()?;
                    packed.clear();
                    row.clear();
                    let is_kept = found_block.evaluate(found, self.ctx, &[read], packed)?
                        && output_block.evaluate(
                            then,
                            self.ctx,
                            &[rest, packed.as_row_ref()],
                            row,
                        )?;
                    if !is_kept {
                        return Ok(Next::More);
                    }
                    let diff = multiply_diffs(diff, times)?;
                    self.push(steps, row.as_row_ref(), diff, scratch, ticks, sink)
                })
            }
            Step::Probe(probe) => probe.path.read(&row.unpack(), *self, &mut |found, times| {
                ticks.tick()?;
                own.row.clear();
                if !own
                    .output_block
                    .evaluate(&probe.then, self.ctx, &[row, found], &mut own.row)?
                {
                    return Ok(None);
                }
                let (row, diff) = (own.row.as_row_ref(), multiply_diffs(diff, times)?);
                self.push(steps, row, diff, scratch, ticks, sink).map(Some)
            }),
            Step::AntiJoin { key, by } => {
                let (key, rest) = split(row, *key);
                match by.find(key).next() {
                    Some(_) => Ok(Next::More),
                    None => self.push(steps, rest, diff, scratch, ticks, sink),
                }
            }
            Step::IndexAntiJoin { key, from, found } => {
                let (key, rest) = split(row, *key);
                match own.find_first(&**from, key, found, self.ctx, ticks)? {
                    true => Ok(Next::More),
                    false => self.push(steps, rest, diff, scratch, ticks, sink),
                }
            }
            Step::IndexSemiJoin { key, from, found } => {
                let (key, rest) = split(row, *key);
                if !own.find_first(&**from, key, found, self.ctx, ticks)? {
                    return Ok(Next::More);
                }
                own.row.clear();
                own.row.extend_row(rest);
                own.row.extend_row(own.found.as_row_ref());
                self.push(steps, own.row.as_row_ref(), diff, scratch, ticks, sink)
            }
        }
    }
}

impl Scratch {
    /// Whether the index has a row for the key that the block keeps. `self.found` has its output then.
    fn find_first(
        &mut self,
        index: &dyn OpenIndex,
        key: RowRef<'_>,
        block: &MfpPlan,
        ctx: &EvalCtx,
        ticks: &mut Ticks<'_>,
    ) -> Result<bool, SqlError> {
        let mut is_found = false;
        // NULL equals nothing.
        if !key.iter().any(|value| value.is_null()) {
            index.find(key, &mut |read, _| {
                ticks.tick()?;
                self.found.clear();
                is_found = self
                    .found_block
                    .evaluate(block, ctx, &[read], &mut self.found)?;
                Ok(if is_found { Next::Enough } else { Next::More })
            })?;
        }
        Ok(is_found)
    }
}

/// The first columns, and the others.
#[inline]
pub(super) fn split(row: RowRef<'_>, key: usize) -> (RowRef<'_>, RowRef<'_>) {
    let mut columns = row.iter();
    let key = columns.take_packed(key);
    (key, columns.remainder())
}

#[inline]
fn multiply_diffs(left: Diff, right: Diff) -> Result<Diff, SqlError> {
    left.checked_mul(right).ok_or_else(SqlError::too_many_rows)
}
