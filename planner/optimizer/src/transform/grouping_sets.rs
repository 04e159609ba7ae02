//! Computes several groupings of a shared relation from the finest of them, as for ROLLUP.
//!
//! ```text
//! Let l = Join (..)                      Let l = Reduce by a, b: n = count(*) (Join (..))
//!   Reduce by a, b: count(*) (l)    ->     l
//!   Reduce by a: count(*) (l)              Reduce by a: sum(n) (l)
//! ```
//!
//! The coarser groupings then read fewer rows, and the other rewrites find a Reduce on the join.
//! Keys and arguments are evaluated for the same rows as before. It applies only if all readers of
//! the binding have the same aggregates, and these can be combined from parts.

use crate::transform::eager_aggregation::{Split, combined, first_step};
use crate::transform::inline_lets::{bind, count_uses, get_local, is_local};
use crate::transform::rewrite_outside_recursions;
use plan::{AggregateExpr, Mir, ScalarExpr};

pub fn grouping_sets(mir: &mut Mir) {
    rewrite_outside_recursions(mir, &mut rewrite);
}

fn rewrite(node: &Mir) -> Option<Mir> {
    let Mir::Let { id, value, body } = node else {
        return None;
    };
    let mut readers = vec![];
    body.visit(&mut |node| readers.extend(grouping_of(node, *id)));
    let (finest, aggregates) = *readers.iter().max_by_key(|(keys, _)| keys.len())?;
    if readers.len() != count_uses(body, *id) || aggregates.iter().any(|a| Split::of(a).is_none()) {
        return None;
    }
    let partials = Vec::from_iter(aggregates.iter().map(|a| first_step(a, a.expr.clone())));
    let is_final = partials == aggregates;
    let value = Mir::Reduce {
        input: value.clone(),
        group_key: finest.to_vec(),
        aggregates: partials,
    };
    let (mut body, mut replaced) = ((**body).clone(), 0);
    rewrite_outside_recursions(&mut body, &mut |node| {
        let (keys, _) = grouping_of(node, *id).filter(|(_, own)| *own == aggregates)?;
        let mut rows = get_local(*id, &value);
        if keys != finest || !is_final {
            let column = |key| finest.iter().position(|k| k == key).map(ScalarExpr::Column);
            rows = combined(
                rows,
                keys.iter().map(column).collect::<Option<_>>()?,
                aggregates,
            )?;
        }
        replaced += 1;
        Some(rows)
    });
    (replaced == readers.len()).then(|| bind(vec![(*id, value)], body))
}

/// The keys and aggregates, if the node is a Reduce of the binding.
fn grouping_of(node: &Mir, id: u64) -> Option<(&[ScalarExpr], &[AggregateExpr])> {
    let Mir::Reduce {
        input,
        group_key,
        aggregates,
    } = node
    else {
        return None;
    };
    is_local(input, id).then_some((group_key, aggregates))
}
