//! How the arguments of a call get into the planned body.
//!
//! The body is planned as a subquery of a row of the arguments. An argument that is the same for
//! the whole statement is a parameter instead, which can stand in more places. It is not a literal
//! yet, because casts of literals are evaluated at once, also in a CASE branch that is never taken.
//!
//! Columns and constants are then copied to where they are read. Other arguments are evaluated
//! once: as operands of an expression, or on the left side of a lateral join.

use super::BodyPlan;
use super::overload::Call;
use super::result::{is_null, null_if};
use crate::hir::{ColumnRef, Hir, HirScalar, JoinKind};
use crate::query::expr::operands::{Operands, binds_operands};
use crate::query::expr::{not, record};
use crate::query::{Ctx, QueryContext};
use crate::statement::volatile_calls::asks;
use crate::types::coerce::Typed;
use repr::Datum;
use repr::{SqlError, SqlType};

/// A placeholder for each argument, used while the body is planned.
pub(super) fn placeholders(call: &Call) -> Vec<Typed> {
    let each = call.args.iter().enumerate().map(|(index, arg)| {
        let expr = if is_constant(&arg.expr) {
            HirScalar::Param(index, arg.ty.clone())
        } else {
            HirScalar::column(index)
        };
        Typed::new(expr, arg.ty.clone())
            .named(arg.names.clone())
            .collated(call.collation_in_body())
    });
    each.collect()
}

fn is_constant(arg: &HirScalar) -> bool {
    let mut varies = |part: &HirScalar| {
        !matches!(
            part,
            HirScalar::Literal(..)
                | HirScalar::Param(..)
                | HirScalar::Unmaterializable(_)
                | HirScalar::Call { .. }
                | HirScalar::If { .. }
        )
    };
    !arg.any(&mut varies) && !arg.is_drawn() && !asks(arg)
}

/// Resolves `$n` in a function body.
pub(crate) fn by_number(qcx: &QueryContext<'_>, ctx: &Ctx<'_>, placeholder: &str) -> Option<Typed> {
    let number: usize = placeholder.strip_prefix('$')?.parse().ok()?;
    argument(qcx, ctx, number.checked_sub(1)?)
}

/// Resolves `parameter`, `function.parameter` or `parameter.field` in a function body.
pub(crate) fn by_name(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    names: &[String],
) -> Result<Option<Typed>, SqlError> {
    let Some((function, _)) = &qcx.inlining.frame else {
        return Ok(None);
    };
    let find = |names: &[String]| {
        let (name, rest) = names.split_first()?;
        let value = argument(qcx, ctx, function.inputs().position(|p| p.name == *name)?)?;
        match rest {
            [] => Some(Ok(value)),
            [field] => Some(record::numbered(
                &value,
                value.names.fields().iter().position(|f| f.name == *field)?,
            )),
            _ => None,
        }
    };
    let qualified = names.strip_prefix(std::slice::from_ref(&function.name));
    qualified.and_then(find).or_else(|| find(names)).transpose()
}

fn argument(qcx: &QueryContext<'_>, ctx: &Ctx<'_>, index: usize) -> Option<Typed> {
    let value = qcx.inlining.frame.as_ref()?.1.get(index)?.clone();
    Some(Typed {
        expr: value.expr.shifted(ctx.levels()),
        ..value
    })
}

/// The call as an expression of the caller, if the body is only a select list.
pub(super) fn into_expression(rows: &BodyPlan, call: &Call, is_opaque: bool) -> Option<HirScalar> {
    let Typed { mut expr, ty, .. } = rows.hir.is_unit().then(|| rows.value.clone())?;
    let has_subquery = expr.has_subquery();
    if has_subquery && !can_copy(call, &Hir::unit().map(vec![expr.clone()])) {
        return None;
    }
    if let Some(any_null) = strictness(call) {
        expr = null_if(any_null, expr, &ty);
    }
    expr.map_columns(&mut |c| ColumnRef { level: 0, ..c });
    let (mut operands, copies) = (Operands::default(), has_subquery || binds_operands(&expr));
    let args = call.args.iter().map(|arg| {
        if copies {
            arg.expr.clone()
        } else if is_opaque {
            operands.bind(arg.expr.clone(), &arg.ty)
        } else {
            operands.add(arg.expr.clone(), &arg.ty)
        }
    });
    put(&mut expr, 0, &args.collect::<Vec<_>>());
    if is_opaque {
        let id = HirScalar::literal(Datum::Oid(call.function.id.oid()), SqlType::Oid);
        operands.bind(id, &SqlType::Oid);
    }
    let expr = operands.around(expr, &ty);
    // A random value follows from the columns of its row, to which a subquery adds some: its copies
    // before and after one would differ.
    (!expr.is_drawn() || !expr.has_subquery()).then_some(expr)
}

/// The rows of the call, as a subquery of the caller. Their value reads only their own columns.
pub(super) fn into_rows(rows: BodyPlan, call: &Call) -> BodyPlan {
    let BodyPlan {
        mut hir,
        order,
        mut value,
    } = rows;
    let is_list = hir.is_unit();
    hir = hir.filter(strictness(call).map(not).into_iter().collect());
    if is_list {
        hir = hir.map(vec![std::mem::replace(
            &mut value.expr,
            HirScalar::column(0),
        )]);
    }
    let copies = can_copy(call, &hir);
    let args = call.args.iter().enumerate().map(|(index, arg)| {
        if copies || is_constant(&arg.expr) {
            arg.expr.clone()
        } else {
            HirScalar::column(index)
        }
    });
    let args: Vec<HirScalar> = args.collect();
    hir.visit_mut(1, &mut |node, depth| {
        for scalar in node.parts_mut().1 {
            put(scalar, depth, &args);
        }
    });
    if !copies {
        let outputs = (args.len()..args.len() + hir.arity()).collect();
        let row = Hir::unit().map(
            call.args
                .iter()
                .map(|arg| arg.expr.clone().shifted(1))
                .collect(),
        );
        let joined = Hir::Join {
            left: Box::new(row),
            right: Box::new(hir),
            on: vec![],
            kind: JoinKind::Inner,
            lateral: true,
        };
        hir = joined.project(outputs);
    }
    BodyPlan { hir, order, value }
}

/// The condition under which a STRICT function is not called, as a part of its body.
fn strictness(call: &Call) -> Option<HirScalar> {
    let args = placeholders(call)
        .into_iter()
        .filter(|_| call.function.options.is_strict);
    let mut tests: Vec<HirScalar> = args.map(|arg| is_null(arg.expr.shifted(1))).collect();
    match tests.len() {
        0 | 1 => tests.pop(),
        _ => Some(HirScalar::call("or", tests, SqlType::Bool)),
    }
}

/// Whether the arguments can be copied into a query. A recursion lists the outer columns that it
/// reads, so these have to stay as they are.
fn can_copy(call: &Call, body: &Hir) -> bool {
    let takes_columns = !has_recursion(body);
    call.args.iter().all(|arg| {
        is_constant(&arg.expr) || takes_columns && matches!(arg.expr, HirScalar::Column(_))
    })
}

fn has_recursion(hir: &Hir) -> bool {
    let mut in_subquery = |part: &HirScalar| match part {
        HirScalar::Exists(hir) | HirScalar::Subquery(hir, _) => has_recursion(hir),
        _ => false,
    };
    matches!(hir, Hir::Recursive { .. })
        || hir.children().iter().any(|(child, _)| has_recursion(child))
        || hir
            .scalars()
            .iter()
            .any(|scalar| scalar.any(&mut in_subquery))
}

/// Replaces the placeholders in an expression that is `depth` queries inside the call.
fn put(expr: &mut HirScalar, depth: usize, args: &[HirScalar]) {
    match *expr {
        HirScalar::Param(index, _) => *expr = args[index].clone(),
        HirScalar::Column(ColumnRef { level, index }) if level == depth => {
            *expr = args[index].clone().shifted(depth)
        }
        _ => {
            for (part, deeper) in expr.nested_mut() {
                put(part, depth + deeper, args);
            }
        }
    }
}
