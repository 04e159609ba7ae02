//! Makes `IS NOT DISTINCT FROM` a join key.
//!
//! ```text
//! Filter a.x IS NOT DISTINCT FROM b.x    ->    Join on ROW(a.x) = ROW(b.x) (a, b)
//!   Join (a, b)
//! ```
//!
//! A join never matches NULL, but a record that holds NULL is a value like any other. If one side
//! cannot be NULL, the plain equality says the same, and can use an index. As with every key,
//! lowering compares values that are equal without being identical in their canonical form.
//!
//! The rewrite does not apply to `character(n)`, whose keys ignore trailing blanks. The planner
//! compares such values as text.

use crate::transform::filtered_join::{FilteredJoin, Side, rewrite_joins};
use crate::transform::scalars::null_safe;
use plan::{KnownFunc, Mir, ScalarExpr};
use planner::mir::expr;
use repr::SqlType;

pub fn null_safe_joins(mir: &mut Mir) {
    rewrite_joins(mir, |mut join| {
        let (mut keys, mut others) = (vec![], vec![]);
        for predicate in &join.predicates {
            match key(&join, predicate) {
                Some(key) => keys.push(key),
                None => others.push(predicate.clone()),
            }
        }
        if keys.is_empty() {
            return None;
        }
        join.predicates = others;
        keys.into_iter().for_each(|(a, b)| join.equate(a, b));
        Some(join.into_mir())
    });
}

fn key(join: &FilteredJoin, predicate: &ScalarExpr) -> Option<(Side, Side)> {
    let [a, b] = expr::as_call(predicate, KnownFunc::IsNotDistinctFrom)? else {
        return None;
    };
    let (mut a, mut b) = join.sides(a, b)?;
    let (a_type, b_type) = (join.type_of(&a), join.type_of(&b));
    if !a_type.ty.same_base(&b_type.ty) || matches!(a_type.ty, SqlType::Char(_)) {
        return None;
    }
    if a_type.nullable && b_type.nullable {
        a.expr = null_safe(a.expr, &a_type.ty);
        b.expr = null_safe(b.expr, &b_type.ty);
    }
    Some((a, b))
}
