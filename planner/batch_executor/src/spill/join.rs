//! Grace hash join, for a build side that does not fit in memory.
//!
//! Both sides are partitioned by the hash of their key. Matching rows are then in partitions of
//! the same number, and each pair is joined in memory.
//!
//! ```text
//! build  1 2 3 4     ->    1 3   | 2 4
//! probe  4 1 1 5     ->    1 1 5 | 4
//! ```
//!
//! A pair whose build side is still too large is partitioned again with another hash function.
//! That cannot split the rows of one key. They are loaded in chunks, and the probe side is read
//! once for each chunk. In an anti-join, a chunk sees only the rows that no earlier one matched.

use super::file::OPEN_RUNS_MAX;
use super::run::{Run, RunReader};
use super::spool::Materialized;
use crate::lookup::Lookup;
use crate::memory::QueryMemory;
use crate::pipeline::{Pipeline, RowBuffer, Source, Step, split};
use crate::{Next, Query, RowSink};
use plan::mfp::{Mfp, MfpPlan};
use repr::SqlError;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

const PARTITIONS_MIN: usize = 4;
/// A partition with more of its parent's rows than this is taken to have one dominant key.
const SKEWED_PERCENT: usize = 90;

#[derive(Clone)]
pub(crate) enum JoinKind {
    /// Each match goes through this block.
    Inner(Mfp),
    Anti,
}

pub(crate) struct GraceJoin {
    key: usize,
    kind: JoinKind,
    memory: QueryMemory,
    pairs: Vec<Pair>,
}

struct Pair {
    build: Arc<Run>,
    probe: Arc<Run>,
    /// How often these rows have been partitioned.
    depth: u64,
    is_skewed: bool,
}

impl<'q> Query<'q> {
    /// Joins two consolidated inputs whose rows begin with a key of so many columns.
    pub fn hash_join(
        &self,
        mut probe: Pipeline<'q>,
        build: Pipeline<'_>,
        key: usize,
        kind: JoinKind,
    ) -> Result<Pipeline<'q>, SqlError> {
        let rows = self.gather_reserving(&build, Lookup::ROW_BYTES)?;
        drop(build);
        match rows {
            Materialized::Memory(rows) => {
                let lookup = Lookup::new(rows, key, self.env.limits.check)?;
                probe.steps.push(self.probe_step(lookup, key, kind));
                Ok(probe)
            }
            Materialized::Disk(build) => {
                let mut join = GraceJoin {
                    key,
                    kind,
                    memory: self.memory.transient(),
                    pairs: vec![],
                };
                let bytes = build.bytes + build.rows * (RowBuffer::ROW_BYTES + Lookup::ROW_BYTES);
                let chunks = bytes.div_ceil(self.memory.guaranteed_bytes());
                join.pairs = join.partition(self, build, &probe, chunks, 0)?;
                Ok(Pipeline {
                    is_signed: probe.is_signed,
                    ..Pipeline::new(Source::GraceJoin(Box::new(join)))
                })
            }
        }
    }

    fn probe_step(&self, lookup: Lookup, key: usize, kind: JoinKind) -> Step<'q> {
        match kind {
            JoinKind::Inner(then) => Step::Join {
                key,
                with: lookup,
                then: MfpPlan::with_ctx(then, self.env.ctx.clone()),
            },
            JoinKind::Anti => Step::AntiJoin { key, by: lookup },
        }
    }
}

impl GraceJoin {
    pub fn run(&self, query: &Query<'_>, sink: RowSink<'_>) -> Result<Next, SqlError> {
        self.join_all(query, &self.pairs, sink)
    }

    fn join_all(
        &self,
        query: &Query<'_>,
        pairs: &[Pair],
        sink: RowSink<'_>,
    ) -> Result<Next, SqlError> {
        for pair in pairs {
            if pair.probe.rows > 0 && self.join(query, pair, sink)? == Next::Enough {
                return Ok(Next::Enough);
            }
        }
        Ok(Next::More)
    }

    fn join(&self, query: &Query<'_>, pair: &Pair, sink: RowSink<'_>) -> Result<Next, SqlError> {
        let mut build = RunReader::new(Arc::clone(&pair.build));
        let mut probe = Pipeline::new(Source::Run(Arc::clone(&pair.probe)));
        loop {
            let chunk = self.load(&mut build)?;
            let is_last = build.is_at_end();
            if !is_last && !pair.is_skewed {
                let chunks = pair.build.rows.div_ceil(chunk.rows.len());
                drop(chunk);
                let build = Arc::clone(&pair.build);
                let pairs = self.partition(query, build, &probe, chunks, pair.depth)?;
                return self.join_all(query, &pairs, sink);
            }
            let lookup = Lookup::new(Arc::new(chunk), self.key, query.env.limits.check)?;
            if !is_last && matches!(self.kind, JoinKind::Anti) {
                probe.source = Source::Run(self.unmatched(query, &probe, &lookup)?);
                continue;
            }
            probe.steps = vec![query.probe_step(lookup, self.key, self.kind.clone())];
            let next = query.run(&probe, sink)?;
            if is_last || next == Next::Enough {
                return Ok(next);
            }
            probe.steps.clear();
        }
    }

    /// As many rows as fit in memory, and at least one if there is any.
    fn load(&self, build: &mut RunReader) -> Result<RowBuffer, SqlError> {
        let mut chunk = RowBuffer::new(&self.memory);
        while !chunk.is_full()
            && let Some((row, diff)) = build.next_row()?
        {
            chunk.grow(row, diff, Lookup::ROW_BYTES)?;
        }
        Ok(chunk)
    }

    fn unmatched(
        &self,
        query: &Query<'_>,
        probe: &Pipeline<'_>,
        lookup: &Lookup,
    ) -> Result<Arc<Run>, SqlError> {
        let mut writer = self.memory.writer();
        query.run(probe, &mut |row, diff| {
            if lookup.find(split(row, self.key).0).next().is_none() {
                writer.push(row, diff)?;
            }
            Ok(Next::More)
        })?;
        writer.finish().map(Arc::new)
    }

    /// Partitions both sides. The build side would fill the memory about `chunks` times.
    fn partition(
        &self,
        query: &Query<'_>,
        build: Arc<Run>,
        probe: &Pipeline<'_>,
        chunks: usize,
        depth: u64,
    ) -> Result<Vec<Pair>, SqlError> {
        // Twice as many, because their sizes vary.
        let count = (2 * chunks).clamp(PARTITIONS_MIN, OPEN_RUNS_MAX);
        let scatter = |input: &Pipeline<'_>, keeps_nulls: bool| {
            let mut writers: Vec<_> = (0..count).map(|_| self.memory.writer()).collect();
            query.run(input, &mut |row, diff| {
                let (key, _) = split(row, self.key);
                if keeps_nulls || !key.iter().any(|value| value.is_null()) {
                    // Seed 0 is the hash of `Lookup`, whose buckets must not depend on this one.
                    let hash = xxh3_64_with_seed(key.as_bytes(), depth + 1);
                    writers[hash as usize % count].push(row, diff)?;
                }
                Ok(Next::More)
            })?;
            let runs = writers.into_iter().map(|writer| writer.finish());
            runs.collect::<Result<Vec<Run>, SqlError>>()
        };
        let rows = build.rows;
        let builds = scatter(&Pipeline::new(Source::Run(build)), false)?;
        let probes = scatter(probe, matches!(self.kind, JoinKind::Anti))?;
        let pairs = builds.into_iter().zip(probes).map(|(build, probe)| Pair {
            is_skewed: build.rows * 100 > rows * SKEWED_PERCENT,
            build: Arc::new(build),
            probe: Arc::new(probe),
            depth: depth + 1,
        });
        Ok(pairs.collect())
    }
}
