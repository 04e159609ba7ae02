//! Joins a dimension to its own dimension first, so that the facts pass one join fewer.
//!
//! ```text
//! (orders LEFT JOIN stores) LEFT JOIN regions   ->   orders LEFT JOIN (stores LEFT JOIN regions)
//! ```
//!
//! The second join reads only columns of `stores`. An order without a store has NULL there, which
//! equals nothing, so it is padded for both tables either way.
//!
//! The rewrite must not be applied if the second join's keys are expressions, which may have a
//! value for NULL, or if anything else reads the first join. It does not pay unless both right
//! sides are unique in their keys: the inner result could be larger than the whole.

use super::{EquiJoin, LeftJoin};
use crate::mir_mfp::MirMfp;
use crate::transform::cse::hoist;
use crate::transform::facts::base_relation;
use crate::transform::inline_lets::{bind, count_uses, get_local};
use plan::mir::Id;
use plan::{Mir, ScalarExpr};
use planner::mir::boxed;

/// How often a lowered LEFT JOIN reads its left side.
const READS: usize = 3;

pub fn nest(mir: &mut Mir) {
    let mut bindings = vec![];
    let mut body = hoist(mir.clone(), &mut bindings);
    let mut is_changed = false;
    for at in 0..bindings.len() {
        let ((id, value), later) = bindings[at..].split_first_mut().expect("it is in range");
        let later = later.iter_mut().map(|(_, value)| value);
        let readers: Vec<&mut Mir> = later.chain([&mut body]).collect();
        if readers.iter().map(|r| count_uses(r, *id)).sum::<usize>() != READS {
            continue;
        }
        for reader in readers {
            reader.visit_mut_post(&mut |node| {
                if let Some((both, read)) = nested(*id, value, node) {
                    (*value, *node, is_changed) = (both, read, true);
                }
            });
        }
    }
    if is_changed {
        *mir = bind(bindings, body);
    }
}

/// If `second` is a LEFT JOIN of the binding `id` of `first`: a value for that binding that does
/// both joins, and the read of it that replaces `second`.
fn nested(id: u64, first: &Mir, second: &Mir) -> Option<(Mir, Mir)> {
    let mut second = LeftJoin::of(second).filter(|join| join.matched.read.id == Id::Local(id))?;
    let (block, first) = MirMfp::extract(first.clone());
    let mut first = LeftJoin::of(&first)?;
    let fits = block.scalars.is_empty()
        && block.predicates.is_empty()
        && second.matched.read.predicates.is_empty()
        && is_lookup(&first.matched)
        && is_lookup(&second.matched)
        && reads_no_binding(&second.subtracted.right);
    if !fits {
        return None;
    }
    let shown = block.projection.iter().map(|c| first.matched.outputs[*c]);
    let shown: Vec<usize> = shown.collect();
    let (facts, near) = (first.matched.left.arity(), first.matched.right.arity());
    let far = second.matched.right.arity();
    for (of_binding, (key, _)) in &mut second.matched.keys {
        *key = ScalarExpr::Column(shown[of_binding.as_column()?].checked_sub(facts)?);
    }
    let read = &second.matched.read.outputs;
    let output = |c: &usize| match read.get(*c) {
        Some(own) => own.as_column(),
        None => Some(shown.len() + c - read.len()),
    };
    let outputs = second.matched.outputs.iter().map(output);
    let outputs: Vec<usize> = outputs.collect::<Option<_>>()?;

    second.matched.left = first.matched.right.take();
    second.matched.outputs = (0..near + far).collect();
    first.matched.right = second.into_mir();
    let added = facts + near..facts + near + far;
    first.matched.outputs = shown.into_iter().chain(added).collect();
    let both = first.into_mir();
    let input = boxed(get_local(id, &both));
    Some((both, Mir::Project { input, outputs }))
}

/// Whether the right side is a relation in which a left row has one partner at most.
fn is_lookup(join: &EquiJoin) -> bool {
    let is_given = |c: &usize| {
        join.keys
            .values()
            .any(|(_, key)| key.as_column() == Some(*c))
    };
    let is_unique = join.right.keys().iter().any(|key| key.iter().all(is_given));
    is_unique && base_relation(&join.right).is_some()
}

fn reads_no_binding(mir: &Mir) -> bool {
    let mut found = false;
    mir.visit(&mut |node| {
        found |= matches!(
            node,
            Mir::Get {
                id: Id::Local(_),
                ..
            }
        )
    });
    !found
}
