//! Subqueries beside OR, as conditions that indexes can serve.
//!
//! The plan of such a subquery has a row for each key of the outer rows, with a *mark* that says whether
//! the subquery holds. If few keys are marked, their list takes the place of the mark:
//!
//! ```text
//! Filter owner = 'ann' OR mark                    owner = 'ann' OR team IN (3, 8)
//!   Join on team = key                     ->
//!     notes                                       the union of two index paths
//!     (key, true) or (key, false)
//! ```
//!
//! Only marks below AND and OR are replaced. There the new condition is true whenever the old one is, so
//! as a restriction it drops no row that the filter keeps.

use super::Query;
use super::access::Stored;
use super::anti::unarranged;
use super::expressions::{
    as_call, can_fail, conditions, is_exact, over_input, permuted, substituted, test,
};
use super::join::Classes;
use super::restriction::{Restriction, among};
use super::sideways::SELECTIVE_ROWS_MAX;
use plan::mfp::Mfp;
use plan::mir::{Id, Mir};
use plan::scalar::ScalarExpr;
use repr::{Row, SqlError};

/// The most keys in a list. Without one, all rows of the other input are read.
const MARKED_KEYS_MAX: u64 = 2_000;

/// Whether an OR has a boolean column as an arm, or as a condition of one.
fn has_mark(e: &ScalarExpr, is_below_or: bool) -> bool {
    match as_call(e) {
        Some((name @ ("and" | "or"), args)) => args
            .iter()
            .any(|arg| has_mark(arg, is_below_or || name == "or")),
        _ => is_below_or && e.as_column().is_some(),
    }
}

impl<'q> Query<'q> {
    /// The conditions without marks that follow from the `filter` of a join.
    pub fn restriction_by_marks(
        &mut self,
        inputs: &'q [Mir],
        classes: &Classes<'_>,
        filter: &[ScalarExpr],
    ) -> Result<Restriction, SqlError> {
        let mut only = Restriction::NONE;
        for condition in filter.iter().filter(|e| has_mark(e, false)) {
            if !self.scope.is_in_recursion() && self.has_large_input(inputs)? {
                only.push_condition(self.without_marks(condition, inputs, classes)?);
            }
        }
        Ok(only)
    }

    /// Whether a list could save more rows than it may cost.
    fn has_large_input(&self, inputs: &'q [Mir]) -> Result<bool, SqlError> {
        for input in inputs {
            let (block, base) = Mfp::extract_from(unarranged(input));
            let is_large = match Stored::of(base) {
                Some(stored) => {
                    let access = self
                        .planner
                        .access(stored, &conditions(&self.planner.at_this_time(block)))?;
                    access.rows > SELECTIVE_ROWS_MAX
                        || self.env.paths.avoids_scans() && access.is_scan()
                }
                None => !matches!(base, Mir::Union { .. }),
            };
            if is_large {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// A condition that is true whenever `e` is, and cannot fail.
    fn without_marks(
        &mut self,
        e: &ScalarExpr,
        inputs: &'q [Mir],
        classes: &Classes<'_>,
    ) -> Result<ScalarExpr, SqlError> {
        if let Some((name @ ("and" | "or"), args)) = as_call(e) {
            let args = args
                .iter()
                .map(|arg| self.without_marks(arg, inputs, classes));
            return Ok(test(name, args.collect::<Result<_, _>>()?));
        }
        let list = match e.as_column() {
            Some(column) => self.marked_keys(column, inputs, classes)?,
            None => None,
        };
        Ok(list.unwrap_or_else(|| {
            if can_fail(e) {
                ScalarExpr::bool(true)
            } else {
                e.clone()
            }
        }))
    }

    /// The test that a joined row has one of the keys for which this column may be true.
    fn marked_keys(
        &mut self,
        column: usize,
        inputs: &'q [Mir],
        classes: &Classes<'_>,
    ) -> Result<Option<ScalarExpr>, SqlError> {
        let at = classes.columns.partition_point(|of| of.end <= column);
        let own = &classes.columns[at];
        if !matches!(Mfp::base_of(unarranged(&inputs[at])), Mir::Union { .. }) {
            return Ok(None);
        }
        // The key as a column of the marked input, and as an expression over another input.
        let key = own.clone().find_map(|key| {
            let mut others = (0..inputs.len()).filter(|other| *other != at);
            let outer = others.find_map(|other| {
                let outer = classes.over_input(&ScalarExpr::Column(key), other)?;
                Some(permuted(&outer, &|c| c + classes.columns[other].start))
            })?;
            Some((key, outer))
        });
        let Some((key, outer)) = key else {
            return Ok(None);
        };
        let ty = &classes.types[key].ty;
        if !is_exact(ty) || can_fail(&outer) || !self.is_local(&inputs[at]) {
            return Ok(None);
        }
        let [mark, key] = [column, key].map(|column| ScalarExpr::Column(column - own.start));
        let keys = self.marked_values(&inputs[at], &mark, &key)?;
        if keys.as_ref().is_some_and(Vec::is_empty) {
            return Ok(Some(ScalarExpr::bool(false)));
        }
        let list = keys.and_then(|keys| among(ty, keys.iter().map(|key| key.column(0)).collect()));
        Ok(list.map(|list| substituted(&list, &[outer])))
    }

    /// At least the values of `key` in the branches of a union whose mark is true.
    fn marked_values(
        &mut self,
        plan: &'q Mir,
        mark: &ScalarExpr,
        key: &ScalarExpr,
    ) -> Result<Option<Vec<Row>>, SqlError> {
        let (block, base) = Mfp::extract_from(unarranged(plan));
        let (Some(mark), Some(below)) = (over_input(&block, mark), over_input(&block, key)) else {
            return Ok(None);
        };
        match (mark.as_literal(), base) {
            (Some(mark), _) if mark.is_true() => self.possible_values(plan, key),
            (Some(_), _) => Ok(Some(vec![])),
            (None, Mir::Union { inputs }) => {
                let mut all = vec![];
                for branch in inputs {
                    let Some(values) = self.marked_values(branch, &mark, &below)? else {
                        return Ok(None);
                    };
                    all.extend(values);
                }
                Ok(Some(all))
            }
            (None, _) => Ok(None),
        }
    }

    /// At least the values that an expression has in the rows of a plan, if they are few. Those of a join
    /// come from its selective input, so the outer rows are not read for them.
    fn possible_values(
        &mut self,
        plan: &'q Mir,
        of: &ScalarExpr,
    ) -> Result<Option<Vec<Row>>, SqlError> {
        let (block, base) = Mfp::extract_from(unarranged(plan));
        let scope = self.scope.clone();
        match (base, over_input(&block, of)) {
            (
                Mir::Get {
                    id: Id::Local(id), ..
                },
                Some(below),
            ) if let Some((value, outer)) = scope.pending(*id) => {
                self.scope = outer.clone();
                let values = self.possible_values(value, &below);
                self.scope = scope;
                return values;
            }
            (
                Mir::Join {
                    inputs,
                    equivalences,
                    ..
                },
                Some(below),
            ) => {
                let classes = Classes::new(inputs, equivalences);
                for (at, input) in inputs.iter().enumerate() {
                    if let Some(own) = classes.over_input(&below, at)
                        && self.is_selective(input, MARKED_KEYS_MAX)?
                    {
                        return self.possible_values(input, &own);
                    }
                }
            }
            (_, _) => {}
        }
        let arity = block.output_arity();
        let block = self
            .planner
            .at_this_time(block.map([of.clone()]).project([arity]));
        let rows = self.few_rows(MARKED_KEYS_MAX, |query| {
            query.build_block(base, block, &Restriction::NONE)
        })?;
        Ok(rows.map(|rows| rows.rows.iter().map(|row| row.to_row()).collect()))
    }
}
