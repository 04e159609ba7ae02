//! Adjusts the groups of a view by the changed rows of their input, without reading the others.
//!
//! The view's rows, the inserted rows and the deleted ones are aggregated together. Counts and sums
//! follow by addition. A deletion may leave the result open, however: without a stored count it may
//! have emptied the group or made a sum NULL, and it may have taken the minimum. The plan then fails for
//! that group, and the caller computes the view from its tables.

use super::{Change, union};
use crate::mir_mfp::{MirMfp, select};
use crate::transform::default_row::with_default_row;
use crate::transform::eager_aggregation::Split;
use crate::transform::scalars::{call, case, int8, numeric, numeric_call, to_numeric};
use crate::transform::sum_scale::sum_scale;
use fault_injection::Bug;
use plan::agg::AggregateFunc;
use plan::{AggregateExpr, Mir, ScalarExpr};
use planner::mir::{boxed, expr};
use repr::{ColumnType, Numeric, SqlError, SqlType};

/// The current rows of the view `committed`; `None` unless it has all columns of an aggregation, and
/// these can be adjusted.
pub(super) fn adjusted(
    committed: &Mir,
    definition: &Mir,
    change_of: &mut dyn FnMut(&Mir) -> Option<Change>,
) -> Option<Mir> {
    let (block, groups) = MirMfp::extract(definition.clone());
    let total = with_default_row(&groups, &|node| node).map(|(reduce, _)| reduce);
    let mut reduce = total.unwrap_or(&groups).clone();
    sum_scale(&mut reduce);
    let Mir::Reduce {
        input,
        group_key,
        aggregates,
    } = &reduce
    else {
        return None;
    };
    let place = |column| block.projection.iter().position(|output| *output == column);
    let places = (0..reduce.arity()).map(|column| place(column).map(ScalarExpr::Column));
    let mut keys: Vec<ScalarExpr> = places.collect::<Option<_>>()?;
    let stored = keys.split_off(group_key.len());
    let mut measures = Measures {
        aggregates,
        stored: &stored,
        view_types: committed.types(),
        input_types: input.types(),
        columns: [keys, group_key.clone(), group_key.clone()],
        totals: vec![],
    };
    let (has_rows, is_exact) = measures.has_values(None);
    let values = (0..aggregates.len()).map(|at| measures.value(at));
    let values: Vec<_> = values.collect::<Option<_>>()?;
    let change = change_of(input).filter(|_| block.predicates.is_empty())?;

    let terms = [
        Some(committed.clone()),
        union(change.inserted),
        union(change.deleted),
    ];
    let terms = terms.into_iter().zip(measures.columns);
    let terms = terms.filter_map(|(rows, columns)| Some(select(rows?, columns)));
    let keys = Vec::from_iter((0..group_key.len()).map(ScalarExpr::Column));
    let mut rows = Mir::Reduce {
        input: boxed(union(terms.collect())?),
        group_key: keys.clone(),
        aggregates: measures.totals,
    };
    if total.is_none() && !Bug::EmptyGroupStays.is_active() {
        let exists = match is_exact {
            true => has_rows,
            false => case(has_rows, ScalarExpr::bool(true), undecided(SqlType::Bool)),
        };
        rows = expr::filtered(rows, vec![exists]);
    }
    Some(block.into_mir(select(rows, [keys, values].concat())))
}

fn undecided(ty: SqlType) -> ScalarExpr {
    let error = SqlError::internal("the view's row does not decide the group after a deletion");
    ScalarExpr::Literal(Err(error), ty.nullable(true))
}

/// Builds the aggregation that combines the three kinds of rows.
struct Measures<'a> {
    aggregates: &'a [AggregateExpr],
    /// The view's column for each aggregate.
    stored: &'a [ScalarExpr],
    view_types: Vec<ColumnType>,
    input_types: Vec<ColumnType>,
    /// The keys and measures of a row of the view, of an inserted row, and of a deleted one.
    columns: [Vec<ScalarExpr>; 3],
    totals: Vec<AggregateExpr>,
}

impl Measures<'_> {
    /// Returns the column of the result.
    fn add(&mut self, func: AggregateFunc, values: [ScalarExpr; 3]) -> ScalarExpr {
        let column = ScalarExpr::Column(self.columns[0].len());
        (self.columns.iter_mut().zip(values)).for_each(|(columns, value)| columns.push(value));
        self.totals.push(AggregateExpr {
            func,
            expr: column.clone(),
            distinct: false,
        });
        column
    }

    /// `stored`, plus the rows with a value of `argument` that have come, less those that have gone.
    fn count(&mut self, stored: ScalarExpr, argument: &ScalarExpr) -> ScalarExpr {
        let counted = |sign| case(expr::is_not_null(argument.clone()), int8(sign), int8(0));
        self.add(AggregateFunc::SumInt8, [stored, counted(1), counted(-1)])
    }

    /// A condition that holds only if the group has rows, or values for the sum at `sum`. Also returns
    /// whether it has none otherwise, which takes a stored count.
    fn has_values(&mut self, sum: Option<usize>) -> (ScalarExpr, bool) {
        let argument = sum.map_or(ScalarExpr::bool(true), |at| {
            self.aggregates[at].expr.clone()
        });
        let is_never_null = |e: &ScalarExpr| !e.nullable(&self.input_types);
        let count = self.aggregates.iter().position(|of| {
            of.func == AggregateFunc::Count
                && !of.distinct
                && (of.expr == argument || is_never_null(&of.expr) && is_never_null(&argument))
        });
        let at_least = match (count, sum) {
            (Some(at), _) => self.stored[at].clone(),
            (None, Some(at)) => case(expr::is_not_null(self.stored[at].clone()), int8(1), int8(0)),
            (None, None) => int8(1),
        };
        let values = vec![self.count(at_least, &argument), numeric(0.into())];
        (call("gt", values, SqlType::Bool), count.is_some())
    }

    /// The aggregate at `at` after the change.
    fn value(&mut self, at: usize) -> Option<ScalarExpr> {
        let (aggregate, stored) = (&self.aggregates[at], self.stored[at].clone());
        let (argument, ty) = (aggregate.expr.clone(), aggregate.func.output_type());
        let value = match Split::of(aggregate)? {
            Split::Count => self.count(stored, &argument),
            Split::Sum => self.sum(at)?,
            Split::Idempotent(func) => {
                let null = ScalarExpr::null(ty.clone());
                let kept = self.add(func.clone(), [stored, argument.clone(), null.clone()]);
                let gone = self.add(func.clone(), [null.clone(), null, argument]);
                let mut stays = vec![expr::not(expr::is_not_null(gone.clone()))];
                match func {
                    AggregateFunc::Min(ty) if is_plainly_ordered(&ty) => {
                        stays.push(call("gt", vec![gone, kept.clone()], SqlType::Bool));
                    }
                    AggregateFunc::Max(ty) if is_plainly_ordered(&ty) => {
                        stays.push(call("lt", vec![gone, kept.clone()], SqlType::Bool));
                    }
                    _ => {}
                }
                return Some(case(expr::or(stays), kept, undecided(ty)));
            }
            Split::TwoStep(_) => return None,
        };
        Some(match ty {
            SqlType::Int64 => call("cast_numeric_to_int8", vec![value], ty),
            _ => value,
        })
    }

    fn sum(&mut self, at: usize) -> Option<ScalarExpr> {
        const SUM: AggregateFunc = AggregateFunc::SumDecimal { scale: None };
        let (aggregate, ty) = (&self.aggregates[at], SqlType::Numeric(None));
        let stored = to_numeric(self.stored[at].clone(), &self.view_types)?;
        let value = to_numeric(aggregate.expr.clone(), &self.input_types)?;
        let (null, negated) = (
            ScalarExpr::null(ty.clone()),
            numeric_call("numeric_uminus", vec![value.clone()]),
        );
        let total = self.add(SUM, [stored, value.clone(), negated]);
        let gone = self.add(SUM, [null.clone(), null.clone(), value]);
        // A sum has the largest scale of its terms, which a deleted one may have had alone.
        let after_deletion = if aggregate.func != SUM || Bug::AdjustedSumKeepsScale.is_active() {
            let (has_values, is_exact) = self.has_values(Some(at));
            let without_values = if is_exact {
                null
            } else {
                undecided(ty.clone())
            };
            let is_number = call(
                "ne",
                vec![gone.clone(), numeric(Numeric::NAN)],
                SqlType::Bool,
            );
            case(
                is_number,
                case(has_values, total.clone(), without_values),
                undecided(ty),
            )
        } else {
            undecided(ty)
        };
        Some(case(expr::is_not_null(gone), after_deletion, total))
    }
}

/// Whether `<` orders the values of the type as `min` does.
fn is_plainly_ordered(ty: &SqlType) -> bool {
    use SqlType::{Date, Float32, Float64, Int16, Int32, Int64, Timestamp, TimestampTz};
    matches!(
        ty,
        Int16
            | Int32
            | Int64
            | SqlType::Numeric(_)
            | Float32
            | Float64
            | Date
            | Timestamp(_)
            | TimestampTz(_)
    )
}
