//! UNION, INTERSECT, EXCEPT.

use super::{Env, QueryContext};
use crate::hir::{Hir, HirAggregate, HirScalar};
use crate::lower::keeps_written_form;
use crate::query::{self, set_expr};
use crate::scope::Scope;
use crate::types::cast::CastContext;
use crate::types::coerce::Typed;
use crate::types::common_type;
use crate::types::equality::check_equality;
use plan::AggregateFunc;
use repr::{Datum, SqlError, SqlState, SqlType};
use syntax::ast::position;
use syntax::ast::sql::{SelectItem, SetExpr, SetOperator, SetQuantifier, Spanned};
use syntax::error::unsupported_feature;

/// The most levels of set operations in one chain: plans are walked by recursion.
const LEVELS_MAX: usize = 64;

/// One input of a set operation.
type Side = (Hir, Scope);

/// Fails if equal rows cannot be found. `place`: the syntax of the first ones.
pub(super) fn check_rows(types: &[SqlType], place: &SetExpr) -> Result<(), SqlError> {
    let mut columns = types.iter().enumerate();
    columns.try_for_each(|(column, ty)| check_equality(ty, item_position(place, column)))
}

/// A chain of set operations: left-deep in the syntax, walked without recursion.
pub(super) fn set_operations(
    qcx: &QueryContext<'_>,
    body: &SetExpr,
    env: Env<'_>,
) -> Result<(Hir, Scope), SqlError> {
    let mut spine = vec![];
    let mut first = body;
    while let SetExpr::SetOperation {
        left,
        op,
        set_quantifier,
        right,
    } = first
    {
        let all = match set_quantifier {
            SetQuantifier::All => true,
            SetQuantifier::None | SetQuantifier::Distinct => false,
            SetQuantifier::ByName | SetQuantifier::AllByName | SetQuantifier::DistinctByName => {
                return Err(unsupported_feature("set operations BY NAME"));
            }
        };
        spine.push((*op, all, right));
        first = left;
    }
    // Each change of the operator, and each operator but UNION, is a level of the plan.
    let levels = spine
        .windows(2)
        .filter(|pair| {
            let unions = pair.iter().all(|(op, _, _)| *op == SetOperator::Union);
            !unions || pair[0].1 != pair[1].1
        })
        .count();
    if levels > LEVELS_MAX {
        return Err(SqlError::too_complex());
    }
    let mut result = set_expr(qcx, first, env)?;
    for (op, all, right) in spine.into_iter().rev() {
        let places = (first, &**right);
        let right = set_expr(qcx, right, env)?;
        result = set_operation(qcx, (op, all), result, right, places)?;
    }
    Ok(result)
}

/// One set operation. `places`: the syntax of both sides, for the positions of errors.
pub(super) fn set_operation(
    qcx: &QueryContext<'_>,
    (op, all): (SetOperator, bool),
    left: Side,
    right: Side,
    places: (&SetExpr, &SetExpr),
) -> Result<Side, SqlError> {
    let ((left_hir, mut scope), (right_hir, right_scope)) =
        align(qcx, left, right, name_of(op), places)?;
    for (column, other) in scope.columns.iter_mut().zip(&right_scope.columns) {
        column.origin = None;
        column.ty.nullable |= other.ty.nullable;
        if column.scale != other.scale {
            column.scale = None;
        }
        column.collation = qcx
            .collations()
            .merge(&column.collation, &other.collation)?;
    }
    scope.determined.clear();
    scope.field_names.retain_mut(|(column, names)| {
        *names = names.common(&right_scope.names_of(*column));
        names.are_known()
    });
    let types: Vec<SqlType> = scope.columns.iter().map(|c| c.ty.ty.clone()).collect();
    if !all || op != SetOperator::Union {
        check_rows(&types, places.0)?;
    }
    let hir = combine(op, all, left_hir, right_hir, &types);
    Ok((hir, scope))
}

/// Brings both sides to common types. `places`: their syntax, for the positions of errors.
pub(super) fn align(
    qcx: &QueryContext<'_>,
    left: Side,
    right: Side,
    name: &str,
    places: (&SetExpr, &SetExpr),
) -> Result<(Side, Side), SqlError> {
    let at = |column| item_position(places.1, column);
    if left.1.columns.len() != right.1.columns.len() {
        let message = format!("each {name} query must have the same number of columns");
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(at(0)));
    }
    let mut targets = vec![];
    for (i, (l, r)) in left.1.columns.iter().zip(&right.1.columns).enumerate() {
        let ty = common_type(&[l.ty.ty.clone(), r.ty.ty.clone()]).ok_or_else(|| {
            let message = format!(
                "{name} types {} and {} cannot be matched",
                l.ty.ty.base_name(),
                r.ty.ty.base_name()
            );
            SqlError::new(SqlState::DATATYPE_MISMATCH, message).at(at(i))
        })?;
        targets.push(ty);
    }
    Ok((
        cast_columns(qcx, left, &targets, places.0)?,
        cast_columns(qcx, right, &targets, places.1)?,
    ))
}

/// Casts a relation's columns implicitly.
fn cast_columns(
    qcx: &QueryContext<'_>,
    (mut hir, mut scope): Side,
    targets: &[SqlType],
    place: &SetExpr,
) -> Result<Side, SqlError> {
    for (i, target) in targets.iter().enumerate() {
        if scope.columns[i].ty.ty == SqlType::Unknown {
            let retyped = query::retype(qcx, hir, &[i], target);
            hir = retyped.map_err(|e| e.at(item_position(place, i)))?;
            scope.columns[i].ty.ty = target.clone();
        }
    }
    let arity = scope.columns.len();
    let mut scalars = vec![];
    let mut outputs: Vec<usize> = (0..arity).collect();
    for (i, target) in targets.iter().enumerate() {
        let column = &mut scope.columns[i];
        if column.ty.ty == *target {
            continue;
        }
        if !column.ty.ty.same_base(target) {
            let typed = Typed::new(HirScalar::column(i), column.ty.ty.clone());
            let cast = qcx.coercer().coerce(typed, target, CastContext::Implicit)?;
            let scale = crate::types::scale::fixed_scale(&cast, &|_| column.scale);
            column.scale = scale;
            outputs[i] = arity + scalars.len();
            scalars.push(cast);
        }
        column.ty.ty = target.clone();
    }
    if !scalars.is_empty() {
        hir = hir.map(scalars).project(outputs);
    }
    Ok((hir, scope))
}

/// Where the expression of a query's output column is; 0 if that is not known.
pub(crate) fn item_position(body: &SetExpr, column: usize) -> usize {
    let mut body = body;
    loop {
        body = match body {
            SetExpr::SetOperation { left, .. } => left,
            SetExpr::Query(query) => &query.body,
            SetExpr::Values(values) => {
                let row = values.rows.first();
                let item = row.and_then(|row| row.content.get(column));
                return item.map_or(0, |item| position(item.span()));
            }
            SetExpr::Select(select) => {
                // How many columns a star stands for is not known here: they are told from others
                // only at the end.
                let items = &select.projection;
                let is_star = |item: &SelectItem| {
                    !matches!(
                        item,
                        SelectItem::UnnamedExpr(_) | SelectItem::ExprWithAlias { .. }
                    )
                };
                let item = match items.iter().position(is_star) {
                    Some(star) if star <= column => {
                        items.get(star).filter(|_| star + 1 == items.len())
                    }
                    Some(_) | None => items.get(column),
                };
                return item.map_or(0, |item| position(item.span()));
            }
            _ => return 0,
        };
    }
}

fn name_of(op: SetOperator) -> &'static str {
    match op {
        SetOperator::Union => "UNION",
        SetOperator::Except | SetOperator::Minus => "EXCEPT",
        SetOperator::Intersect => "INTERSECT",
    }
}

/// The rows of both sides by their SQL equality, and how often each occurs on the left and on the
/// right.
struct SideCounts {
    hir: Hir,
    /// Where the columns of the rows are, as the left side has them.
    outputs: Vec<usize>,
    left: HirScalar,
    right: HirScalar,
}

impl SideCounts {
    fn new(left: Hir, right: Hir, types: &[SqlType]) -> SideCounts {
        let arity = types.len();
        let tagged = |hir: Hir, l: i32, r: i32| {
            let tag = |n| HirScalar::literal(Datum::Int32(n), SqlType::Int32);
            hir.map(vec![tag(l), tag(r)])
        };
        let sum = |column: usize| HirAggregate {
            func: AggregateFunc::SumInt,
            expr: HirScalar::column(column),
            distinct: false,
            ty: SqlType::Int64.nullable(true),
        };
        let one = HirScalar::literal(Datum::Int32(1), SqlType::Int32);
        let is_left = HirScalar::call("eq", vec![HirScalar::column(arity), one], SqlType::Bool);
        let mut aggregates = vec![sum(arity), sum(arity + 1)];
        let mut outputs: Vec<usize> = (0..arity).collect();
        for (column, ty) in types.iter().enumerate() {
            // '1 mon' and '30 days' are equal, and move a date to different days: the left side's
            // is shown.
            if keeps_written_form(ty) {
                outputs[column] = arity + aggregates.len();
                aggregates.push(HirAggregate {
                    func: AggregateFunc::Min(ty.clone()),
                    expr: HirScalar::If {
                        cond: Box::new(is_left.clone()),
                        then: Box::new(HirScalar::column(column)),
                        els: Box::new(HirScalar::null(ty.clone())),
                    },
                    distinct: false,
                    ty: ty.clone().nullable(true),
                });
            }
        }
        let hir = Hir::Reduce {
            input: Box::new(Hir::Union {
                inputs: vec![tagged(left, 1, 0), tagged(right, 0, 1)],
            }),
            group_key: (0..arity).map(HirScalar::column).collect(),
            aggregates,
            global: false,
        };
        SideCounts {
            hir,
            outputs,
            left: HirScalar::column(arity),
            right: HirScalar::column(arity + 1),
        }
    }

    /// The rows of both sides, each as often as it occurs in both.
    fn intersect(self, all: bool) -> Hir {
        let SideCounts { hir, outputs, .. } = self;
        let both = hir.filter(vec![
            positive(self.left.clone()),
            positive(self.right.clone()),
        ]);
        if all {
            let times = HirScalar::call("least", vec![self.left, self.right], SqlType::Int64);
            repeated(both, times).project(outputs)
        } else {
            both.project(outputs)
        }
    }

    /// The rows that the left side has more often.
    fn except_all(self) -> Hir {
        let more = HirScalar::call("int8mi", vec![self.left, self.right], SqlType::Int64);
        let rest = self.hir.filter(vec![positive(more.clone())]);
        repeated(rest, more).project(self.outputs)
    }

    /// The rows that only the left side has, once each.
    fn except(self) -> Hir {
        let absent = HirScalar::call("not", vec![positive(self.right)], SqlType::Bool);
        let rest = self.hir.filter(vec![positive(self.left), absent]);
        rest.project(self.outputs)
    }
}

/// Whether a count is above zero.
fn positive(count: HirScalar) -> HirScalar {
    let zero = HirScalar::literal(Datum::Int64(0), SqlType::Int64);
    HirScalar::call("gt", vec![count, zero], SqlType::Bool)
}

fn repeated(hir: Hir, times: HirScalar) -> Hir {
    Hir::FlatMap {
        input: Box::new(hir),
        func: plan::TableFunc::Repeat,
        args: vec![times],
        types: vec![],
    }
}

/// One set operation over aligned sides with columns of these types. A run of UNION ALL stays one
/// union.
fn combine(op: SetOperator, all: bool, left: Hir, right: Hir, types: &[SqlType]) -> Hir {
    // Rows can be subtracted as they are only if equal ones are identical.
    let exact = !types.iter().any(SqlType::needs_key_canonical);
    let negated = |hir: Hir| Hir::Negate {
        input: Box::new(hir),
    };
    let threshold = |hir: Hir| Hir::Threshold {
        input: Box::new(hir),
    };
    match (op, all) {
        (SetOperator::Union, all) => {
            // Flatten a chain of unions. An outer DISTINCT makes an inner one redundant.
            let mut inputs = match left {
                Hir::Union { inputs } => inputs,
                Hir::Distinct { input } if !all => match *input {
                    Hir::Union { inputs } => inputs,
                    other => vec![other],
                },
                other => vec![other],
            };
            inputs.push(right);
            let union = Hir::Union { inputs };
            if all { union } else { union.distinct() }
        }
        (SetOperator::Except | SetOperator::Minus, true) if !exact => {
            SideCounts::new(left, right, types).except_all()
        }
        (SetOperator::Except | SetOperator::Minus, false) if !exact => {
            SideCounts::new(left, right, types).except()
        }
        (SetOperator::Except | SetOperator::Minus, true) => threshold(Hir::Union {
            inputs: vec![left, negated(right)],
        }),
        (SetOperator::Except | SetOperator::Minus, false) => threshold(Hir::Union {
            inputs: vec![left.distinct(), negated(right.distinct())],
        }),
        // A row of both sides: least of the two counts.
        (SetOperator::Intersect, all) => {
            let (left, right) = if all {
                (left, right)
            } else {
                (left.distinct(), right.distinct())
            };
            SideCounts::new(left, right, types).intersect(all)
        }
    }
}
