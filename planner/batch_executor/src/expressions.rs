//! Small questions about scalar expressions, which several parts of the executor ask.

use plan::KnownFunc;
use plan::mfp::Mfp;
use plan::scalar::widening::Widening;
use plan::scalar::{Func, ScalarExpr};
use repr::{Datum, SqlType};

/// Inlining an expression may add so many nodes. Mapped expressions that read each other twice
/// would otherwise double its size with each of them.
const INLINED_NODES_MAX: usize = 256;

/// The name and the arguments of a call.
pub(super) fn as_call(e: &ScalarExpr) -> Option<(&'static str, &[ScalarExpr])> {
    let ScalarExpr::Call { func, args, .. } = e else {
        return None;
    };
    Some((func.name(), args))
}

/// A call of a function that returns a boolean.
pub(super) fn test(name: &str, args: Vec<ScalarExpr>) -> ScalarExpr {
    ScalarExpr::call(Func::get(name), args, SqlType::Bool)
}

/// The expression without the outer calls that change neither equality nor order.
pub(super) fn peeled(e: &ScalarExpr) -> &ScalarExpr {
    let ScalarExpr::Call { func, args, ty } = e else {
        return e;
    };
    let keeps_order =
        func.is(KnownFunc::Relabel) || func.is(KnownFunc::KeyCanonical) && !has_padding(ty);
    match &args[..] {
        [arg] if keeps_order => peeled(arg),
        _ => e,
    }
}

/// Whether values of the type contain `char(n)`, whose trailing blanks SQL ignores and the
/// comparison of datums does not.
pub(super) fn has_padding(ty: &SqlType) -> bool {
    ty.without_padding().is_some()
}

/// Whether equal values of the type are identical, whatever their modifiers.
pub(super) fn is_exact(ty: &SqlType) -> bool {
    !ty.without_typmod().needs_key_canonical()
}

/// The representative of all values that equal the expression's, which is of this type.
pub(super) fn canonical(of: ScalarExpr, ty: &SqlType) -> ScalarExpr {
    if ty.needs_key_canonical() {
        ScalarExpr::call(Func::get("key_canonical"), vec![of], ty.clone())
    } else {
        of
    }
}

pub(super) fn can_fail(e: &ScalarExpr) -> bool {
    let mut found = false;
    e.visit(&mut |e| {
        found |= matches!(e, ScalarExpr::Literal(Err(_), _))
            || matches!(e, ScalarExpr::Call { func, .. } if func.def().can_error);
    });
    found
}

/// Whether all columns that the expression reads, if any, are among these.
pub(super) fn reads_only(e: &ScalarExpr, columns: &dyn Fn(usize) -> bool) -> bool {
    let mut is_within = true;
    e.visit(&mut |e| is_within &= e.as_column().is_none_or(columns));
    is_within
}

pub(super) fn is_constant(e: &ScalarExpr) -> bool {
    reads_only(e, &|_| false)
}

pub(super) fn permuted(e: &ScalarExpr, map: &dyn Fn(usize) -> usize) -> ScalarExpr {
    let mut e = e.clone();
    e.permute(map);
    e
}

/// The expression with each column replaced by the expression at its position.
pub(super) fn substituted(e: &ScalarExpr, columns: &[ScalarExpr]) -> ScalarExpr {
    let mut e = e.clone();
    e.visit_mut_post(&mut |e| {
        if let ScalarExpr::Column(column) = e {
            *e = columns[*column].clone();
        }
    });
    e
}

/// Rewrites an expression over the output of a block as one over its input.
pub(super) fn over_input(block: &Mfp, e: &ScalarExpr) -> Option<ScalarExpr> {
    inlined(block, permuted(e, &|column| block.projection[column]))
}

/// Rewrites an expression over the input and the mapped columns of a block as one over its input.
/// `None` if that would be too large.
pub(super) fn inlined(block: &Mfp, mut e: ScalarExpr) -> Option<ScalarExpr> {
    let mut added = 0;
    while added <= INLINED_NODES_MAX {
        if reads_only(&e, &|column| column < block.input_arity) {
            return Some(e);
        }
        e.visit_mut_post(&mut |e| {
            let mapped = e.as_column().and_then(|c| c.checked_sub(block.input_arity));
            if let Some(mapped) = mapped.filter(|_| added <= INLINED_NODES_MAX) {
                *e = block.expressions[mapped].clone();
                e.visit(&mut |_| added += 1);
            }
        });
    }
    None
}

/// The predicates of a block over its input. Those that would be too large are left out.
pub(super) fn conditions(block: &Mfp) -> Vec<ScalarExpr> {
    let predicates = predicates(block).flatten();
    predicates.flat_map(ScalarExpr::into_conjuncts).collect()
}

/// The same, or `None` if a predicate would be left out.
pub(super) fn all_conditions(block: &Mfp) -> Option<Vec<ScalarExpr>> {
    let predicates = predicates(block).collect::<Option<Vec<_>>>()?.into_iter();
    Some(predicates.flat_map(ScalarExpr::into_conjuncts).collect())
}

fn predicates(block: &Mfp) -> impl Iterator<Item = Option<ScalarExpr>> {
    block.predicates.iter().map(|(_, predicate)| {
        let mut predicate = inlined(block, predicate.clone())?;
        predicate.copy_operands().then_some(predicate)
    })
}

/// What an equality with the expression says about it, for the condition of a partial index.
pub(super) fn is_not_null(e: &ScalarExpr) -> ScalarExpr {
    let e = widened(e).map_or(e, |(narrow, _)| narrow);
    test("is_not_null", vec![peeled(e).clone()])
}

/// The integer that an expression widens, with the cast.
pub(super) fn widened(e: &ScalarExpr) -> Option<(&ScalarExpr, &'static Widening)> {
    let ScalarExpr::Call { func, args, .. } = peeled(e) else {
        return None;
    };
    Some((args.first()?, Widening::of_integers(*func)?))
}

/// The value in the narrower type of a widening, or NULL if no value of that type equals it.
pub(super) fn narrowed(value: ScalarExpr, widening: &Widening, wide: &SqlType) -> ScalarExpr {
    let max = match widening.from {
        SqlType::Int16 => i16::MAX.into(),
        _ => i32::MAX,
    };
    let compare = |name, with: i32| {
        let with = match wide {
            SqlType::Int32 => Datum::Int32(with),
            _ => Datum::Int64(with.into()),
        };
        test(
            name,
            vec![value.clone(), ScalarExpr::literal(with, wide.clone())],
        )
    };
    let narrow = widening.from.clone();
    ScalarExpr::If {
        cond: Box::new(ScalarExpr::and(vec![
            compare("ge", -max - 1),
            compare("le", max),
        ])),
        then: Box::new(ScalarExpr::call(
            widening.inverse(),
            vec![value],
            narrow.clone(),
        )),
        els: Box::new(ScalarExpr::null(narrow)),
    }
}
