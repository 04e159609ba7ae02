//! Keeps the rows that a filter leaves of a stored relation, for the other operators that apply the same filter.
//!
//! ```text
//! a LEFT JOIN b ON .. WHERE a.name LIKE '%x%'
//!
//! Union
//!   Join (Filter name (a), b)               scans a, and keeps the few rows
//!   Filter name (a)                         reads the kept rows
//!   Negate (Join (Filter name (a), b))      reads the kept rows
//! ```
//!
//! The optimizer does not bind such a filter to a name, because each of its readers may have an index. Only a run
//! shows that they all would scan.

use super::Query;
use super::access::{Access, Path, Stored};
use super::expressions::{all_conditions, conditions};
use super::pipeline::Pipeline;
use super::side::SAMPLED_ROWS;
use super::sideways::KEYS_MAX;
use super::spill::spool::Materialized;
use super::work::optional_result;
use plan::mfp::Mfp;
use plan::scalar::ScalarExpr;
use repr::{GlobalId, SqlError};
use std::cell::LazyCell;

/// A cheaper read is simply repeated.
const READ_COST_MIN: u64 = 1024;
/// The largest share of the rows read that is kept.
const KEPT_SHARE_MAX: f64 = 0.25;

/// At least the rows of a stored relation that satisfy some conditions.
pub(super) struct KeptRows {
    relation: GlobalId,
    conditions: Vec<ScalarExpr>,
    rows: Materialized,
}

impl KeptRows {
    /// The rows have all columns of the relation.
    pub fn new(relation: GlobalId, conditions: Vec<ScalarExpr>, rows: Materialized) -> KeptRows {
        KeptRows {
            relation,
            conditions,
            rows,
        }
    }
}

impl<'q> Query<'q> {
    /// The rows of a stored relation after a block, if all that the block can keep have been kept.
    pub fn kept_rows(&self, stored: Stored<'q>, block: &Mfp) -> Option<Pipeline<'q>> {
        let rows = self.kept_superset(stored, block)?;
        Some(self.then(rows, block.clone()))
    }

    fn kept_superset(&self, stored: Stored<'q>, block: &Mfp) -> Option<Pipeline<'q>> {
        let kept = self.filtered_rows.iter().chain(&self.page_rows);
        let own = LazyCell::new(|| conditions(block));
        let mut of_relation = kept.filter(|of| of.relation == stored.id);
        let kept = of_relation.rfind(|of| of.conditions.iter().all(|e| own.contains(e)))?;
        Some(Pipeline::of_shared(kept.rows.clone()))
    }

    /// At least the rows of a stored relation that a block keeps, with the columns that it reads.
    pub fn source(
        &mut self,
        stored: Stored<'q>,
        access: Access<'q>,
        block: &Mfp,
    ) -> Result<Pipeline<'q>, SqlError> {
        if let Some(rows) = self.kept_superset(stored, block) {
            return Ok(rows);
        }
        let Some(repeated) = self.repeated_filter(stored, &access, block)? else {
            return Ok(self.path_rows(stored.id, access, block));
        };
        let filter = Mfp::identity(block.input_arity).filter(repeated.iter().cloned());
        let rows = self.path_rows(stored.id, access, &filter);
        let rows = self.measured(stored.get, |_| Ok(rows))?;
        let rows = self.then(rows, filter);
        // The reader may stop before a row that fails, or need only a few of its columns.
        let Some(rows) = optional_result(self.gather(&rows))? else {
            let access = self.planner.access(stored, &conditions(block))?;
            return Ok(self.path_rows(stored.id, access, block));
        };
        (self.filtered_rows).push(KeptRows::new(stored.id, repeated, rows.clone()));
        Ok(Pipeline::of_shared(rows))
    }

    /// Conditions of the block that the plan repeats, if they keep few of many rows.
    fn repeated_filter(
        &self,
        stored: Stored<'q>,
        access: &Access<'q>,
        block: &Mfp,
    ) -> Result<Option<Vec<ScalarExpr>>, SqlError> {
        let is_scan = matches!(access.path, Path::Scan);
        // A reader that stops early would have visited less of an index, and so have fewer conflicts.
        if self.env.relations.records_visits() && !is_scan
            || access.cost < READ_COST_MIN
            || block.predicates.is_empty()
            || matches!(access.path, Path::Remote(_))
        {
            return Ok(None);
        }
        let (own, filters) = (conditions(block), self.filters_of(stored.id));
        let includes =
            |all: &[ScalarExpr], some: &[ScalarExpr]| some.iter().all(|e| all.contains(e));
        // A restriction may have added conditions, and an index finds only the rows that satisfy these, too.
        let is_repeated = |filter: &&Vec<ScalarExpr>| {
            includes(&own, filter)
                && (is_scan || includes(filter, &own))
                && filters
                    .iter()
                    .filter(|other| includes(other, filter))
                    .count()
                    > 1
        };
        let Some(filter) = filters.iter().filter(is_repeated).min_by_key(|of| of.len()) else {
            return Ok(None);
        };
        let block = Mfp::identity(block.input_arity).filter(filter.iter().cloned());
        let matching = (self
            .planner
            .sample_stored(stored.id, &block, SAMPLED_ROWS)?)
        .of;
        let is_few = matching <= f64::min(KEYS_MAX as f64, access.rows as f64 * KEPT_SHARE_MAX);
        Ok(is_few.then(|| filter.clone()))
    }

    /// The conditions of each place in the plan that filters a relation.
    fn filters_of(&self, relation: GlobalId) -> Vec<Vec<ScalarExpr>> {
        let (mut filters, mut open) = (vec![], vec![self.plan]);
        while let Some(node) = open.pop() {
            let base = Mfp::base_of(node);
            if Stored::of(base).is_some_and(|stored| stored.id == relation) {
                let block = self.planner.at_this_time(Mfp::extract_from(node).0);
                filters.extend(all_conditions(&block).filter(|of| !of.is_empty()));
            } else {
                open.extend(base.children());
            }
        }
        filters
    }
}
