//! Computes the keys of a subquery without the pairs of the join in whose condition it stands.
//!
//! ```text
//! t JOIN q ON q.id = (SELECT max(id) FROM q WHERE p = t.id)
//!
//! Let pairs = Join (t, q)                     Join
//!   Join                               ->       t
//!     pairs                                     q
//!     subquery (Distinct t.id (pairs))          subquery (Distinct t.id (Join (t, Distinct (q))))
//! ```
//!
//! A subquery is computed for the distinct values that it reads of the rows around it. If it reads
//! only one side of a join, a semijoin has the same values, so the subquery has the same errors.
//! The pairs then have one reader left. It absorbs their join, and can match `q` by the subquery's
//! value.
//!
//! It does not pay if a side is unique in the join's key, because there are few pairs then.

use crate::mir_mfp::{MirMfp, below_block, select};
use crate::transform::comparisons::with_conjuncts;
use crate::transform::cse::node_count;
use crate::transform::equivalences::{input_of, offsets};
use crate::transform::facts::{equal_is_identical, is_negated};
use crate::transform::inline_lets::{bind, count_uses, is_local, unique_locals};
use crate::transform::join_cut::UnsplitJoin;
use crate::transform::rewrite_outside_recursions;
use plan::{Mir, ScalarExpr};
use planner::mir::boxed;

/// The inputs of the join are copied, so nested subqueries could make the plan grow exponentially.
const NODES_MAX: usize = 200;

/// The joins to which the rewrite applies.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Joins {
    /// For a query that runs once. An index may find the pairs of other joins with fewer reads.
    CrossProducts,
    ManyToMany,
}

/// Returns whether the plan has changed.
pub fn subquery_keys(mir: &mut Mir, joins: Joins) -> bool {
    let mut is_changed = false;
    rewrite_outside_recursions(mir, &mut |node| {
        rewrite(node, joins).inspect(|_| is_changed = true)
    });
    if is_changed {
        unique_locals(mir, &mut 0);
    }
    is_changed
}

fn rewrite(node: &Mir, joins: Joins) -> Option<Mir> {
    let Mir::Let { id, value, body } = node else {
        return None;
    };
    UnsplitJoin::of(below_block(value))?;
    let reads_pairs = |input: &Mir| is_local(below_block(input), *id);
    let mut is_joined = false;
    body.visit(&mut |node| {
        is_joined |= matches!(node, Mir::Join { inputs, .. } if inputs.iter().any(reads_pairs))
    });
    if !is_joined || count_uses(body, *id) != 2 || node_count(value) > NODES_MAX {
        return None;
    }
    let inputs = 0..below_block(value).children().len();
    let mut spellings = std::iter::once((**value).clone())
        .chain(inputs.filter_map(|input| with_columns_of(value, input)));
    spellings.find_map(|pairs| with_one_reader(*id, pairs, (**body).clone(), joins))
}

/// The same pairs, with a column of this input in place of each that the join equates with one. `None` if
/// that changes nothing.
fn with_columns_of(pairs: &Mir, input: usize) -> Option<Mir> {
    let (mut block, join) = MirMfp::extract(pairs.clone());
    let Mir::Join {
        inputs,
        equivalences,
        ..
    } = &join
    else {
        return None;
    };
    let (starts, types, before) = (offsets(inputs), join.types(), block.projection.clone());
    for class in equivalences {
        let columns = || class.iter().filter_map(ScalarExpr::as_column);
        let Some(own) =
            columns().find(|c| input_of(&starts, *c) == input && equal_is_identical(&types[*c].ty))
        else {
            continue;
        };
        for column in &mut block.projection {
            if columns().any(|c| c == *column && types[c].ty == types[own].ty) {
                *column = own;
            }
        }
    }
    (block.projection != before).then(|| block.into_mir(join))
}

/// The binding of the pairs, if the subquery's keys can be computed without them.
fn with_one_reader(id: u64, value: Mir, mut body: Mir, joins: Joins) -> Option<Mir> {
    rewrite_outside_recursions(&mut body, &mut |node| {
        let Mir::Reduce {
            input,
            group_key,
            aggregates,
        } = node
        else {
            return None;
        };
        if !aggregates.is_empty() || !is_local(below_block(input), id) {
            return None;
        }
        let pairs = MirMfp::extract((**input).clone()).0.into_mir(value.clone());
        Some(Mir::Reduce {
            input: boxed(with_fewer_duplicates(
                select(pairs, group_key.clone()),
                joins,
            )?),
            group_key: (0..group_key.len()).map(ScalarExpr::Column).collect(),
            aggregates: vec![],
        })
    });
    (count_uses(&body, id) == 1).then(|| bind(vec![(id, value)], body))
}

/// The same distinct rows, if they come from one side of a join that multiplies them.
fn with_fewer_duplicates(keys: Mir, joins: Joins) -> Option<Mir> {
    let (block, inner) = MirMfp::extract(keys.clone());
    let block = with_conjuncts(block);
    let outputs = |block: &MirMfp| -> Option<Vec<_>> {
        (0..block.projection.len())
            .map(|o| block.output(o))
            .collect()
    };
    let join = UnsplitJoin::of(&inner).filter(|_| !inner.children().into_iter().any(is_negated))?;
    let read = join.read_by(&outputs(&block)?);
    let sides = (0..inner.children().len()).filter_map(|i| join.side_of(1 << i, read));
    let cuts = sides
        .filter(|side| *side != join.all())
        .filter_map(|side| join.cut(&block, side));
    let mut cuts = cuts.filter(|cut| !cut.has_unique_key(0) && !cut.has_unique_key(1));
    let cut = cuts.find(|cut| {
        joins == Joins::ManyToMany || cut.keys.is_empty() && cut.block.predicates.is_empty()
    })?;
    if !cut.block.predicates.is_empty() {
        // `asof_joins` finds one partner by an inequality.
        return Some(keys);
    }
    let columns = outputs(&cut.block)?;
    Some(select(cut.into_semijoin(), columns))
}
