//! Traces an expression down a plan, to the stored relation whose columns it reads.

use super::access::Stored;
use super::anti::unarranged;
use super::expressions::{over_input, permuted, reads_only};
use plan::mfp::Mfp;
use plan::mir::Mir;
use plan::scalar::ScalarExpr;
use repr::GlobalId;

/// The relation, and the expression over its columns, if `e` has that value for one of the relation's
/// rows in each row of `plan`.
pub(super) fn origin(plan: &Mir, e: &ScalarExpr) -> Option<(GlobalId, ScalarExpr)> {
    let (block, base) = Mfp::extract_from(plan);
    let e = over_input(&block, e)?;
    if let Some(stored) = Stored::of(base) {
        return Some((stored.id, e));
    }
    match base {
        Mir::ArrangeBy { input, .. }
        | Mir::Barrier { input }
        | Mir::TopK { input, .. }
        | Mir::Let { body: input, .. } => origin(input, &e),
        Mir::Join { inputs, .. } => {
            let mut start = 0;
            inputs.iter().find_map(|input| {
                let own = start..start + input.arity();
                start = own.end;
                let local = reads_only(&e, &|column| own.contains(&column))
                    .then(|| permuted(&e, &|column| column - own.start))?;
                origin(unarranged(input), &local)
            })
        }
        _ => None,
    }
}
