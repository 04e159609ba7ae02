//! Measures the operators of a query, for EXPLAIN ANALYZE.
//!
//! At each moment one operator is the *current* one, and the time is charged to it. An operator is
//! current while its pipeline is built, which includes the pipelines that end in it. Its pipeline
//! then gets a step that counts the rows, and makes the consumer current while it has a row.
//!
//! ```text
//! Reduce (Filter (Get t))
//!
//! scan t    count    filter    count    add to the groups
//! --Get------>|------Filter----->|------Reduce---------->
//! ```
//!
//! That reads the clock twice for each row and operator, and needs the query to run on one thread.
//! An operator that is computed as a part of another one has no figures of its own.

mod reads;

use super::access::Access;
use super::anti::unarranged;
use super::pipeline::{Pipeline, Source, Step};
use super::{Alone, Answer, Env, Next, OutputSpec, Query};
use plan::mfp::Mfp;
use plan::mir::Mir;
use plan::numbering::Numbering;
use reads::{CountedRelations, ReadCounts};
pub use reads::{ReadPath, ReadStats};
use repr::{Diff, GlobalId, SqlError};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};

/// Nanoseconds since any fixed moment.
pub type Clock<'a> = &'a (dyn Fn() -> u64 + Sync);

/// What one operator has done, without what its inputs have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OperatorStats {
    /// The rows that it has produced; `None` for a `Let`.
    pub rows: Option<u64>,
    pub busy_ns: u64,
    /// The memory of its buffers.
    pub bytes: u64,
    /// What it has written to the temporary file.
    pub spilled_bytes: u64,
}

/// The result of [`analyze`].
pub struct ProfiledRows {
    pub rows: Answer,
    /// By the numbers of [`Numbering::of_mir`].
    pub operators: BTreeMap<usize, OperatorStats>,
    pub reads: BTreeMap<ReadPath, ReadStats>,
}

/// Like [`run`](super::run), but on this thread alone, and with measurements.
///
/// # Errors
/// As for `run`.
pub fn analyze(
    plan: &Mir,
    demand: OutputSpec<'_>,
    env: &Env<'_>,
    clock: Clock<'_>,
) -> Result<ProfiledRows, SqlError> {
    let numbering = Numbering::of_mir(plan);
    // One more for whoever takes the result.
    let meters = (0..=numbering.count()).map(|_| Meter::default()).collect();
    let profile = Profile {
        current: AtomicUsize::new(numbering.count()),
        since: AtomicU64::new(clock()),
        numbering,
        meters,
        clock,
        reads: ReadCounts::default(),
    };
    let env = Env {
        relations: &CountedRelations::new(env.relations, &profile.reads),
        threads: &Alone,
        ..*env
    };
    let rows = super::collect(plan, demand, &env, Some(&profile))?;
    let mut operators = BTreeMap::new();
    plan.visit(&mut |node| {
        if let Some(operator) = profile.numbering.number(node)
            && let meter = &profile.meters[operator]
            && meter.is_used.load(Relaxed)
        {
            let figures = OperatorStats {
                rows: (!matches!(node, Mir::Let { .. })).then(|| meter.rows.load(Relaxed)),
                busy_ns: meter.busy_ns.load(Relaxed),
                bytes: meter.bytes.load(Relaxed) as u64,
                spilled_bytes: meter.spilled_bytes.load(Relaxed),
            };
            operators.insert(operator, figures);
        }
    });
    Ok(ProfiledRows {
        rows,
        operators,
        reads: profile.reads.take(),
    })
}

/// The measurements of a running query. They are atomic only because steps must be `Sync`.
pub(super) struct Profile<'q> {
    numbering: Numbering,
    meters: Vec<Meter>,
    clock: Clock<'q>,
    reads: ReadCounts,
    current: AtomicUsize,
    /// When it became the current one.
    since: AtomicU64,
}

#[derive(Default)]
struct Meter {
    is_used: AtomicBool,
    rows: AtomicU64,
    busy_ns: AtomicU64,
    bytes: Arc<AtomicUsize>,
    spilled_bytes: Arc<AtomicU64>,
}

impl Profile<'_> {
    /// Makes an operator the current one until the result is dropped.
    fn enter(&self, operator: usize) -> OperatorGuard<'_> {
        OperatorGuard {
            profile: self,
            previous: self.switch_to(operator),
        }
    }

    fn switch_to(&self, operator: usize) -> usize {
        let now = (self.clock)();
        let previous = self.current.swap(operator, Relaxed);
        let elapsed = now.saturating_sub(self.since.swap(now, Relaxed));
        self.meters[previous].busy_ns.fetch_add(elapsed, Relaxed);
        previous
    }

    fn count(&self, operator: usize, diff: Diff) {
        let rows = &self.meters[operator].rows;
        rows.store(
            rows.load(Relaxed).saturating_add(diff.unsigned_abs()),
            Relaxed,
        );
    }
}

pub(super) struct OperatorGuard<'p> {
    profile: &'p Profile<'p>,
    previous: usize,
}

impl Drop for OperatorGuard<'_> {
    fn drop(&mut self) {
        self.profile.switch_to(self.previous);
    }
}

/// The step at which rows leave an operator.
pub(super) struct Counter<'q> {
    profile: &'q Profile<'q>,
    operator: usize,
    consumer: usize,
}

impl Counter<'_> {
    /// Counts a row, and calls `rest` for the steps that follow.
    #[cold]
    pub fn pass(
        &self,
        diff: Diff,
        rest: &mut dyn FnMut() -> Result<Next, SqlError>,
    ) -> Result<Next, SqlError> {
        self.profile.count(self.operator, diff);
        let _entered = self.profile.enter(self.consumer);
        rest()
    }
}

/// Makes the operator current that the source of these steps belongs to, if they are measured.
pub(super) fn enter_source<'r>(steps: &[Step<'r>]) -> Option<OperatorGuard<'r>> {
    steps.iter().find_map(|step| {
        let Step::Count(counter) = step else {
            return None;
        };
        Some(counter.profile.enter(counter.operator))
    })
}

/// The operators of a join's input that reads a relation through a block.
#[derive(Clone, Copy)]
pub(super) struct ScanOperators {
    relation: usize,
    block: usize,
}

impl<'q> Query<'q> {
    /// Builds the pipeline of an operator.
    pub fn measured(
        &mut self,
        plan: &Mir,
        build: impl FnOnce(&mut Self) -> Result<Pipeline<'q>, SqlError>,
    ) -> Result<Pipeline<'q>, SqlError> {
        let Some((profile, operator)) = self.operator_of(plan) else {
            return build(self);
        };
        let meter = &profile.meters[operator];
        let memory = self.memory.metered(&meter.bytes, &meter.spilled_bytes);
        let outer = std::mem::replace(&mut self.memory, memory);
        let entered = profile.enter(operator);
        let built = build(self);
        let consumer = entered.previous;
        drop(entered);
        self.memory = outer;
        Ok(counted(built?, profile, operator, consumer))
    }

    /// Notes the rows that are expected of a path that has been chosen.
    pub fn note_access(&self, id: GlobalId, access: &Access<'_>) {
        if self.profile.is_some() {
            let indexes = access.indexes();
            let rows = access.rows.div_ceil(indexes.len().max(1) as u64);
            (indexes.into_iter()).for_each(|index| self.note_estimate(id, index, rows));
        }
    }

    pub fn note_estimate(&self, id: GlobalId, index: Option<usize>, rows: u64) {
        if let Some(profile) = self.profile {
            profile.reads.expect((id, index), rows);
        }
    }

    /// `None` unless the query is measured, and if the operator is the current one already.
    fn operator_of(&self, plan: &Mir) -> Option<(&'q Profile<'q>, usize)> {
        let profile = self.profile?;
        let operator = profile.numbering.number(plan)?;
        (operator != profile.current.load(Relaxed)).then_some((profile, operator))
    }

    pub fn scan_operators(&self, input: &Mir) -> Option<ScanOperators> {
        let (_, block) = self.operator_of(input)?;
        let (_, relation) = self.operator_of(unarranged(Mfp::base_of(input)))?;
        Some(ScanOperators { relation, block })
    }

    /// [`Query::then`] for an input of a join. One that has been gathered is measured already.
    pub fn then_measured(
        &self,
        rows: Pipeline<'q>,
        mfp: Mfp,
        scan: Option<ScanOperators>,
    ) -> Pipeline<'q> {
        let (
            Some(profile),
            Some(ScanOperators { relation, block }),
            Source::Relation(_) | Source::Index { .. },
        ) = (self.profile, scan, &rows.source)
        else {
            return self.then(rows, mfp);
        };
        let join = profile.current.load(Relaxed);
        if relation == block {
            return self.then(counted(rows, profile, relation, join), mfp);
        }
        let rows = self.then(counted(rows, profile, relation, block), mfp);
        counted(rows, profile, block, join)
    }
}

fn counted<'q>(
    mut pipeline: Pipeline<'q>,
    profile: &'q Profile<'q>,
    operator: usize,
    consumer: usize,
) -> Pipeline<'q> {
    profile.meters[operator].is_used.store(true, Relaxed);
    match &pipeline.source {
        // A step would make a join copy these rows.
        Source::Rows(rows) if pipeline.steps.is_empty() => {
            for (_, diff) in rows.iter() {
                profile.count(operator, diff);
            }
        }
        Source::Run(run) if pipeline.steps.is_empty() => {
            profile.count(operator, Diff::try_from(run.copies).unwrap_or(Diff::MAX));
        }
        Source::Rows(_)
        | Source::Run(_)
        | Source::GraceJoin(_)
        | Source::Relation(_)
        | Source::Index { .. }
        | Source::Several(_)
        | Source::Recursive(_) => pipeline.steps.push(Step::Count(Counter {
            profile,
            operator,
            consumer,
        })),
    }
    pipeline
}
