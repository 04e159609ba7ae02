//! The inputs of a join, and what is known of them before an order is chosen.

use super::anti::unarranged;
use super::join::Classes;
use super::join_order::{Order, Side, order};
use super::pipeline::{Pipeline, Source};
use super::profile::ScanOperators;
use super::spill::spool::Materialized;
use super::{Index, Next, Query};
use hashbrown::HashMap;
use plan::mfp::{Mfp, MfpPlan, MfpScratch};
use plan::mir::{Id, Mir};
use plan::scalar::ScalarExpr;
use repr::{GlobalId, Row, RowArena, RowList, RowPacker, SqlError};
use std::collections::BTreeSet;
use std::ops::Range;

/// Relations with fewer rows are gathered before an order is looked for: then their size is known.
const SMALL_ROWS: u64 = 1_000;
/// Rows from which the size of others is guessed.
const SAMPLED_ROWS: usize = 128;
/// A join that seems to cost more than this is worth a larger sample. The small one shows neither a
/// filter that keeps one row in hundreds, nor how many thousand values a column has.
const COSTLY: f64 = 100_000.0;
const SAMPLED_ROWS_IF_COSTLY: usize = 1024;

/// One input of a join.
pub(super) struct Input {
    /// Its columns among those of all inputs.
    pub columns: Range<usize>,
    pub from: From,
    pub scan: Option<ScanOperators>,
    pub side: Side,
    /// As [`Side::indexes`].
    pub indexes: Vec<(Index, Vec<IndexColumn>)>,
}

pub(super) enum From {
    /// A relation with many rows, and the block that they go through.
    Relation(GlobalId, Mfp),
    Rows(Materialized),
}

impl From {
    /// The rows, and what is still to be done with them: they have so many columns then.
    pub fn read<'q>(self, arity: usize) -> (Pipeline<'q>, Mfp) {
        match self {
            From::Relation(id, block) => (Pipeline::new(Source::Relation(id)), block),
            From::Rows(rows) => (Pipeline::of_shared(rows), Mfp::identity(arity)),
        }
    }
}

/// A column of an index that the join makes equal to something.
#[derive(Clone, Copy)]
pub(super) struct IndexColumn {
    pub class: usize,
    /// Among the columns of all inputs.
    pub column: usize,
}

/// Rows that stand for all of an input's.
struct Sample {
    rows: RowList,
    /// How many the input has.
    of: f64,
}

impl Query<'_> {
    /// An input whose first column is number `first` of the join.
    pub fn input(
        &mut self,
        plan: &Mir,
        first: usize,
        classes: &Classes<'_>,
    ) -> Result<Input, SqlError> {
        let columns = first..first + plan.arity();
        let from = self.from(plan)?;
        let indexes = match &from {
            From::Relation(id, block) => self.indexes(*id, block, &columns, classes),
            From::Rows(_) => vec![],
        };
        let keys = plan.keys();
        let is_unique = |class: &usize| {
            let member = classes.member(*class, &|c| columns.contains(&c));
            matches!(member, Some(ScalarExpr::Column(c)) if keys.contains(&vec![c - first]))
        };
        let stored = match unarranged(Mfp::extract_from(plan).1) {
            Mir::Get {
                id: Id::Global(id), ..
            } => Some(self.env.relations.size(*id)? as f64),
            _ => None,
        };
        let scanned = match &from {
            From::Relation(..) => stored.unwrap_or_default(),
            From::Rows(gathered) => gathered.row_count() as f64,
        };
        let side = Side {
            rows: scanned,
            scanned,
            stored,
            classes: vec![],
            random_cost: match &from {
                From::Relation(id, _) => self.env.relations.random_cost(*id) as f64,
                From::Rows(_) => 1.0,
            },
            unique: (0..classes.members.len()).filter(is_unique).collect(),
            indexes: indexes
                .iter()
                .map(|(_, tied)| tied.iter().map(|column| column.class).collect())
                .collect(),
        };
        let mut input = Input {
            columns,
            from,
            scan: self.scan_operators(plan),
            side,
            indexes,
        };
        self.estimate(&mut input, classes, SAMPLED_ROWS)?;
        Ok(input)
    }

    /// The order in which to join the inputs.
    pub fn join_order(
        &self,
        inputs: &mut [Input],
        classes: &Classes<'_>,
    ) -> Result<Order, SqlError> {
        let best_order =
            |inputs: &[Input]| order(&inputs.iter().map(|input| &input.side).collect::<Vec<_>>());
        let first = best_order(inputs);
        if first.cost <= COSTLY {
            return Ok(first.order);
        }
        for input in &mut *inputs {
            self.estimate(input, classes, SAMPLED_ROWS_IF_COSTLY)?;
        }
        Ok(best_order(inputs).order)
    }

    /// Guesses the rows of an input and the values of its classes from a sample of this size.
    fn estimate(
        &self,
        input: &mut Input,
        classes: &Classes<'_>,
        rows: usize,
    ) -> Result<(), SqlError> {
        let sample = self.sample(&input.from, rows)?;
        let (columns, side) = (&input.columns, &mut input.side);
        side.rows = sample.of;
        side.classes.clear();
        for class in 0..classes.members.len() {
            let Some(member) = classes.member(class, &|c| columns.contains(&c)) else {
                continue;
            };
            let count = if side.unique.contains(&class) {
                sample.of
            } else {
                let mut member = member.clone();
                member.permute(&|c| c - columns.start);
                self.count_values(&sample, &member)
            };
            side.classes.push((class, count.max(1.0)));
        }
        Ok(())
    }

    fn from(&mut self, plan: &Mir) -> Result<From, SqlError> {
        let (block, base) = Mfp::extract_from(plan);
        let block = self.at_this_time(block);
        if let Mir::Get {
            id: Id::Global(id), ..
        } = unarranged(base)
            && self.env.relations.size(*id)? > SMALL_ROWS
            && self.search(*id, &block)?.is_none()
        {
            return Ok(From::Relation(*id, block));
        }
        let rows = self.build(plan)?;
        let rows = self.ensure_consolidated(rows)?;
        Ok(From::Rows(match rows {
            Pipeline {
                source: Source::Rows(rows),
                steps,
                ..
            } if steps.is_empty() => Materialized::Memory(rows),
            rows => self.gather(&rows)?,
        }))
    }

    fn sample(&self, from: &From, size: usize) -> Result<Sample, SqlError> {
        match from {
            From::Relation(id, block) => {
                let block = MfpPlan::with_ctx(block.clone(), self.env.ctx.clone());
                let (mut scratch, mut packer) = (MfpScratch::new(), RowPacker::new());
                let (mut rows, mut seen) = (RowList::new(), 0);
                self.env.relations.sample(*id, size, &mut |row, _| {
                    seen += 1;
                    packer.clear();
                    // Whoever reads all rows meets the error again.
                    if matches!(
                        block.evaluate_into(row, &mut scratch, &mut packer),
                        Ok(true)
                    ) {
                        rows.push(packer.as_row_ref());
                    }
                    Ok(Next::More)
                })?;
                let scanned = self.env.relations.size(*id)? as f64;
                let kept = (rows.len() as f64).max(0.5) / f64::from(seen.max(1));
                Ok(Sample {
                    rows,
                    of: scanned * kept,
                })
            }
            From::Rows(gathered) => Ok(Sample {
                rows: gathered.sample(size)?,
                of: gathered.row_count() as f64,
            }),
        }
    }

    /// How many different values an expression has, about: those that the sample has once stand for
    /// many.
    fn count_values(&self, sample: &Sample, of: &ScalarExpr) -> f64 {
        let mut times = HashMap::<Row, u32>::new();
        for row in sample.rows.iter() {
            let arena = RowArena::new();
            if let Ok(value) = of.eval(self.env.ctx, &row.unpack(), &arena) {
                *times.entry(Row::pack_slice(&[value])).or_default() += 1;
            }
        }
        let once = times.values().filter(|times| **times == 1).count() as f64;
        let (seen, all) = (sample.rows.len() as f64, sample.of.max(1.0));
        let values = times.len() as f64;
        if seen >= all {
            values
        } else {
            seen * values / (seen - once + once * seen / all)
        }
    }

    /// The indexes of a relation whose first columns the join makes equal to something.
    fn indexes(
        &self,
        id: GlobalId,
        block: &Mfp,
        columns: &Range<usize>,
        classes: &Classes<'_>,
    ) -> Vec<(Index, Vec<IndexColumn>)> {
        let tied = |stored: &usize| {
            let mut outputs = block.projection.iter();
            let column = columns.start + outputs.position(|c| c == stored)?;
            let is_exact = !classes.types[column]
                .ty
                .without_typmod()
                .needs_key_canonical();
            let is_in = |members: &Vec<ScalarExpr>| members.contains(&ScalarExpr::Column(column));
            let class = classes.members.iter().position(is_in)?;
            is_exact.then_some(IndexColumn { class, column })
        };
        let mut indexes = vec![];
        for index in self.env.relations.indexes(id) {
            let mut tied: Vec<IndexColumn> = index.columns.iter().map_while(tied).collect();
            // One value cannot be two columns of a key.
            let mut seen = BTreeSet::new();
            let different = tied.iter().take_while(|column| seen.insert(column.class));
            tied.truncate(different.count());
            if !tied.is_empty() {
                indexes.push((index, tied));
            }
        }
        indexes
    }
}
