//! Computes an expression once where it is compared with each value of a list.
//!
//! ```text
//! f(a) = 1 OR f(a) = 2 OR f(a) = 3        ->        f(a) = ANY ('{1,2,3}')
//! ```
//!
//! Both are NULL if `f(a)` is, and fail if it fails. The optimizer keeps the first form, whose arms
//! it can reason about. So does a short list for a plain column, which costs nothing to read again.

use plan::KnownFunc;
use plan::scalar::{Func, ScalarExpr};
use repr::SqlType;

/// A list with so many values is hashed.
const LONG_LIST: usize = 8;

/// The test of a list that a disjunction amounts to. Its array is still to be folded.
pub(super) fn in_list(expr: &ScalarExpr) -> Option<ScalarExpr> {
    let ScalarExpr::Call { func, args, .. } = expr else {
        return None;
    };
    if !func.is(KnownFunc::Or) {
        return None;
    }
    let (tested, _, ty) = equality(args.first()?)?;
    let mut asks_session = false;
    tested.visit(&mut |part| {
        asks_session |= matches!(part, ScalarExpr::Call { func, .. } if func.def().asks_session);
    });
    let is_cheap = tested.as_column().is_some() && args.len() < LONG_LIST;
    // Arrays in an array would be another dimension.
    if is_cheap || asks_session || ty.element().is_some() {
        return None;
    }
    let element = |arm: &ScalarExpr| {
        let (own, value, own_type) = equality(arm)?;
        (own == tested && own_type == ty).then(|| value.clone())
    };
    let elements = args.iter().map(element).collect::<Option<_>>()?;
    let list = ScalarExpr::call(Func::get("make_array"), elements, ty.clone().array_of());
    let args = vec![tested.clone(), list];
    Some(ScalarExpr::call(Func::get("any_eq"), args, SqlType::Bool))
}

/// The sides of `expression = constant`, and the type of the constant.
fn equality(arm: &ScalarExpr) -> Option<(&ScalarExpr, &ScalarExpr, &SqlType)> {
    let ScalarExpr::Call { func, args, .. } = arm else {
        return None;
    };
    let [tested, value @ ScalarExpr::Literal(Ok(_), ty)] = args.as_slice() else {
        return None;
    };
    func.is(KnownFunc::Eq).then_some((tested, value, &ty.ty))
}
