//! Relations in a query that is read at another time than that of its catalog.
//!
//! The catalog says what holds for the rows now. At the time of an AS OF clause a column may have
//! had NULLs and a key duplicates: the constraint came later, or is gone by then. Such a query is
//! planned as if its relations had neither. `count(v)` stays that, where it would become
//! `count(*)`, and DISTINCT over a key is not left out.
//!
//! A value of an enum type contains its label, which may have been another one. It still compares
//! equal to the constant with today's label, but has other bytes. So columns of such types are
//! passed through an expression, which no lookup by key sees through.

use crate::hir::{Hir, HirScalar};
use crate::query::QueryContext;
use crate::scope::Scope;
use repr::SqlType;

/// From now on, relies on nothing that holds for the rows of relations only at some times.
pub(crate) fn read_at_any_time(qcx: &QueryContext<'_>) {
    qcx.any_time.set(true);
}

/// A relation of the catalog as [`super::relation_hir`] reads it, with only what holds at any time.
pub(super) fn at_any_time((mut hir, mut scope): (Hir, Scope)) -> (Hir, Scope) {
    hir.visit_mut(0, &mut |node, _| {
        if let Hir::Get { types, keys, .. } = node {
            types.iter_mut().for_each(|ty| ty.nullable = true);
            keys.clear();
        }
    });
    let arity = scope.columns.len();
    let (mut outputs, mut passed) = (Vec::from_iter(0..arity), vec![]);
    for (at, column) in scope.columns.iter_mut().enumerate() {
        column.ty.nullable = true;
        if !column.ty.ty.enums().is_empty() {
            outputs[at] = arity + passed.len();
            passed.push(passed_on(at, &column.ty.ty));
        }
    }
    if passed.is_empty() {
        (hir, scope)
    } else {
        (hir.map(passed).project(outputs), scope)
    }
}

/// `CASE WHEN column IS NULL THEN NULL ELSE column END`
fn passed_on(column: usize, ty: &SqlType) -> HirScalar {
    let column = HirScalar::column(column);
    let is_null = HirScalar::call("is_null", vec![column.clone()], SqlType::Bool);
    HirScalar::If {
        cond: Box::new(is_null),
        then: Box::new(HirScalar::null(ty.clone())),
        els: Box::new(column),
    }
}
