//! Operands that an expression needs several times: those of NULLIF, simple CASE, BETWEEN, IN lists
//! and the like.
//!
//! A small operand is copied, because rewrites and index lookups understand `a >= 1 AND a <= 2`.
//! But copies double with each level of nesting, and a copy of `nextval` draws another number. Such
//! operands are bound once instead: see [`plan::scalar::operands`].

use crate::hir::{Hir, HirScalar};
use crate::statement::volatile_calls::asks;
use crate::types::coerce::Typed;
use plan::KnownFunc;
use plan::scalar::Unmaterializable;
use repr::{Datum, SqlType};

/// Operands of up to so many nodes are copied.
const COPIED_NODES_MAX: usize = 64;

/// The operands of one expression. The result of [`Operands::add`] must only be used in the body
/// that is given to [`Operands::around`], and not inside the body of other operands.
#[derive(Default)]
pub(crate) struct Operands(Vec<HirScalar>);

impl Operands {
    /// An expression with the same value that may be copied.
    pub fn add(&mut self, value: HirScalar, ty: &SqlType) -> HirScalar {
        if size(&value) > COPIED_NODES_MAX || asks(&value) {
            self.bind(value, ty)
        } else {
            value
        }
    }

    /// As [`Operands::add`], but a small operand is bound, too.
    pub fn bind(&mut self, value: HirScalar, ty: &SqlType) -> HirScalar {
        let (false, Ok(index)) = (stays_visible(&value), i32::try_from(self.0.len())) else {
            return value;
        };
        self.0.push(value);
        let index = HirScalar::literal(Datum::Int32(index), SqlType::Int32);
        HirScalar::call("operand", vec![index], ty.clone())
    }

    pub fn add_typed(&mut self, value: Typed) -> Typed {
        Typed {
            expr: self.add(value.expr, &value.ty),
            ..value
        }
    }

    /// The whole expression.
    pub fn around(self, mut body: HirScalar, ty: &SqlType) -> HirScalar {
        let Operands(mut args) = self;
        if args.is_empty() {
            return body;
        }
        // The conditions under which a subquery is evaluated are taken out of their expression.
        if body.has_subquery() || stays_visible(&body) {
            copy_into(&mut body, &args);
            return body;
        }
        args.push(body);
        HirScalar::call("with_operands", args, ty.clone())
    }
}

/// Whether an expression binds operands of its own, so that others cannot be put into it.
pub(crate) fn binds_operands(expr: &HirScalar) -> bool {
    expr.any(&mut |e| matches!(e, HirScalar::Call { func, .. } if func.is(KnownFunc::WithOperands)))
}

/// Whether later stages look for a part of the expression by its place: temporal filters, and
/// set-returning functions.
fn stays_visible(expr: &HirScalar) -> bool {
    let is_time = |e: &HirScalar| matches!(e, HirScalar::Unmaterializable(Unmaterializable::MzNow));
    expr.has_table_func() || expr.any(&mut |e| is_time(e))
}

fn copy_into(expr: &mut HirScalar, operands: &[HirScalar]) {
    let mut own_body = 0;
    if let HirScalar::Call { func, args, .. } = expr {
        if func.is_operand()
            && let Some(Datum::Int32(index)) = args[0].as_literal()
        {
            *expr = operands[index as usize].clone();
            return;
        }
        own_body = usize::from(func.is(KnownFunc::WithOperands));
    }
    for child in expr.children_mut().into_iter().rev().skip(own_body) {
        copy_into(child, operands);
    }
}

/// The number of nodes, those of subqueries included.
fn size(expr: &HirScalar) -> usize {
    let (mut scalars, mut relations) = (0, 0);
    expr.visit_children(&mut |s| scalars += size(s), &mut |r| {
        relations += relation_size(r);
    });
    1 + scalars + relations
}

fn relation_size(relation: &Hir) -> usize {
    let scalars = relation.scalars().into_iter().map(size);
    let children = relation.children().into_iter();
    let children = children.map(|(child, _)| relation_size(child));
    1 + scalars.chain(children).sum::<usize>()
}
