//! Reads of relations whose rows are on other nodes.
//!
//! Filters, projections, top-k and aggregates run where the rows are, so that a read takes one round
//! trip and returns few rows. An index may be spread over several processes, each of which answers
//! for its own rows. So a top-k is computed again here, and an aggregate is computed in two steps:
//!
//! ```text
//! Reduce by k: count(*), max(v)      here:   Reduce by k: sum(count), max(max)
//!   Get view                         there:  Reduce by k: count(*), max(v)
//! ```

use super::Query;
use super::access::{Path, Stored};
use super::expressions::conditions;
use super::first::FirstRows;
use super::pipeline::Pipeline;
use super::relations::RemoteQuery;
use super::spill::spool::Spool;
use plan::agg::{AggregateExpr, AggregateFunc, TwoStep};
use plan::mfp::Mfp;
use plan::mir::Mir;
use plan::scalar::{Func, ScalarExpr};
use repr::{GlobalId, SqlError, SqlType};

/// An aggregate in two steps.
struct TwoSteps {
    partial: AggregateFunc,
    merged: AggregateFunc,
    /// The second step gives a numeric where the aggregate is a bigint.
    is_widened: bool,
}

impl TwoSteps {
    fn of(aggregate: &AggregateExpr) -> Option<TwoSteps> {
        let func = &aggregate.func;
        if let Some(two) = TwoStep::of(func).filter(|_| !aggregate.distinct) {
            return Some(TwoSteps {
                partial: AggregateFunc::Partial(two),
                merged: AggregateFunc::Merged(two),
                is_widened: false,
            });
        }
        let merged = match func {
            AggregateFunc::Min(_)
            | AggregateFunc::Max(_)
            | AggregateFunc::BoolAnd
            | AggregateFunc::BoolOr => func.clone(),
            _ if aggregate.distinct => return None,
            AggregateFunc::Count | AggregateFunc::SumInt => AggregateFunc::SumInt8,
            AggregateFunc::SumInt8 => AggregateFunc::SumDecimal { scale: Some(0) },
            AggregateFunc::SumDecimal { .. } => func.clone(),
            _ => return None,
        };
        Some(TwoSteps {
            partial: func.clone(),
            is_widened: merged == AggregateFunc::SumInt8,
            merged,
        })
    }
}

/// The first step of an aggregation, with what is left to do.
pub(super) struct PartialGroups<'q> {
    /// The key of each group, and a column for each aggregate.
    pub rows: Pipeline<'q>,
    pub merged: Vec<AggregateExpr>,
    /// Gives the results of the second step their types.
    pub then: Mfp,
}

impl<'q> Query<'q> {
    /// The result of a plan over one relation, from the nodes that have this index of it.
    pub fn fetch(
        &self,
        id: GlobalId,
        index: usize,
        plan: Mir,
        rows: Option<u64>,
        estimate: u64,
    ) -> Result<Pipeline<'q>, SqlError> {
        self.note_estimate(id, Some(index), estimate);
        // An attempt cannot be given up while another node works on it, so it pays in advance.
        self.runner.spend(estimate)?;
        let query = RemoteQuery {
            id,
            index,
            plan,
            rows,
        };
        let mut rows = Spool::new(&self.memory);
        for (row, diff) in self.env.relations.fetch(query)?.iter() {
            rows.push(row.as_ref(), *diff)?;
        }
        Ok(rows.finish()?.into_pipeline())
    }

    /// As [`Query::read`], for a consumer that stops after so many rows.
    pub fn read_any_rows(
        &mut self,
        stored: Stored<'q>,
        block: Mfp,
        rows: u64,
    ) -> Result<Pipeline<'q>, SqlError> {
        let access = self.planner.access(stored, &conditions(&block))?;
        let Path::Remote(index) = access.path else {
            let rows = self.path_rows(stored.id, access, &block);
            let rows = self.measured(stored.get, |_| Ok(rows))?;
            return Ok(self.then(rows, block));
        };
        let plan = block.into_mir(stored.get.clone());
        self.fetch(stored.id, index, plan, Some(rows), access.rows.min(rows))
    }

    /// Has the first step of an aggregation run where the rows are, if that is elsewhere. The block
    /// gives the key in so many columns, and then the arguments that `aggregates` read. `first` is a
    /// demand that the aggregation has on these rows.
    pub fn partial_groups(
        &self,
        stored: Stored<'q>,
        block: &Mfp,
        key: usize,
        aggregates: &[AggregateExpr],
        first: Option<&FirstRows>,
    ) -> Result<Option<PartialGroups<'q>>, SqlError> {
        let steps: Option<Vec<TwoSteps>> = aggregates.iter().map(TwoSteps::of).collect();
        let Some(steps) = steps.filter(|_| self.env.relations.can_fetch_groups()) else {
            return Ok(None);
        };
        let access = self.planner.best_access(stored, block, first)?;
        let Path::Remote(index) = access.path else {
            return Ok(None);
        };
        let (mut partial, mut merged, mut results) = (vec![], vec![], vec![]);
        for (at, (aggregate, steps)) in aggregates.iter().zip(steps).enumerate() {
            let column = ScalarExpr::Column(key + at);
            partial.push(AggregateExpr {
                func: steps.partial,
                ..aggregate.clone()
            });
            merged.push(AggregateExpr {
                func: steps.merged,
                expr: column.clone(),
                distinct: false,
            });
            let narrow = Func::get("cast_numeric_to_int8");
            results.push(match steps.is_widened {
                true => ScalarExpr::call(narrow, vec![column], SqlType::Int64),
                false => column,
            });
        }
        let plan = Mir::Reduce {
            input: Box::new(block.clone().into_mir(stored.get.clone())),
            group_key: (0..key).map(ScalarExpr::Column).collect(),
            aggregates: partial,
        };
        let arity = key + aggregates.len();
        let outputs = (0..key).chain(arity..arity + aggregates.len());
        Ok(Some(PartialGroups {
            rows: self.fetch(stored.id, index, plan, None, access.rows)?,
            merged,
            then: Mfp::identity(arity).map(results).project(outputs),
        }))
    }
}
