//! Turns each recursion into the form that a dataflow maintains: a fixpoint whose step has only the
//! operators that depend on its rows. Everything else is bound outside of it, and computed by the
//! ordinary operators.
//!
//! WITH RECURSIVE applies its step to the rows found last, a fixpoint to all rows. If the step is
//! *linear*, that is, it works on each row by itself, both give the same:
//!
//! ```text
//! base UNION ALL step      ->     x = base + step (x)
//! base UNION step          ->     x = Distinct (base + step (x))
//! ```
//!
//! Any other step, such as one with DISTINCT, a window, an outer join or a subquery, has to see
//! the rows of one step alone. Then the rows of the fixpoint are three collections, told apart by
//! one more column. Primes mark those of the next round:
//!
//! ```text
//! last' = step (last) + base - begun      with UNION: without duplicates and rows of `all`
//! all' = all + last'                      the result
//! begun' = base                           so the base counts in the first round only
//! ```
//!
//! # Where it must not be applied
//!
//! * To a step of WITH RECURSIVE that makes rows of no rows: that recursion ends at the first empty
//!   step, and the fixpoint would go on.
//! * To UNION over intervals: of equal ones a query shows the first, and a fixpoint has no order.
//! * To a step with a condition on the time or another recursion that depend on its rows: the loop
//!   has no operators for them.
//! * To a recursion that only a LIMIT above it ends: a dataflow computes all rows.
//!
//! Such recursions are refused.

mod analysis;

use crate::transform::fold_constants::is_empty;
use crate::transform::inline_lets::{bind, get_local, unused_local};
use analysis::{Dependence, copies_values, dependence, is_monotone_set};
use plan::mir::{Id, RecursionKind, RecursionLimit};
use plan::{Mir, ScalarExpr};
use planner::lower::keeps_written_form;
use planner::mir::expr::{eq, filtered};
use planner::mir::{boxed, empty, visit_scalars};
use repr::{ColumnType, Datum, SqlError, SqlType};

/// Rewrites all recursions. Bindings must have unique ids.
///
/// # Errors
/// 0A000 for a recursion that cannot be maintained.
pub fn fixpoints(mir: &mut Mir) -> Result<(), SqlError> {
    if relies_on_limit(mir, false) {
        return Err(not_maintained(
            "a recursive query that only LIMIT ends",
            "End it by a condition in the recursive term.",
        ));
    }
    rewrite(mir, &mut unused_local(mir))
}

/// Whether a recursion below a LIMIT makes one row of each row for ever.
fn relies_on_limit(mir: &Mir, is_limited: bool) -> bool {
    fn keeps_rows(step: &Mir, id: u64) -> bool {
        if let Mir::Map { input, .. } | Mir::Project { input, .. } = step {
            return keeps_rows(input, id);
        }
        matches!(step, Mir::Get { id: Id::Local(read), .. } if *read == id)
    }
    if let Mir::Recursive { id, step, kind, .. } = mir
        && is_limited
        && *kind == RecursionKind::UnionAll
        && keeps_rows(step, *id)
    {
        return true;
    }
    let is_limited = is_limited || matches!(mir, Mir::TopK { .. });
    (mir.children().into_iter()).any(|child| relies_on_limit(child, is_limited))
}

fn rewrite(mir: &mut Mir, next: &mut u64) -> Result<(), SqlError> {
    let Mir::Recursive {
        id,
        base,
        step,
        kind,
        types,
    } = mir
    else {
        let mut children = mir.children_mut().into_iter();
        return children.try_for_each(|child| rewrite(child, next));
    };
    let mut hoisting = Hoisting {
        changing: vec![*id],
        outside: vec![],
        next,
    };
    let mut step = step.take();
    // Constant folding may have reduced the step to an empty or failing constant.
    let is_void = is_empty(&step) || matches!(step, Mir::Constant { rows: Err(_), .. });
    hoisting.hoist(&mut step)?;
    let mut base = base.take();
    hoisting.hoist(&mut base)?;
    let Hoisting { mut outside, .. } = hoisting;
    for (_, value) in &mut outside {
        rewrite(value, next)?;
    }
    let terms = Terms {
        id: *id,
        base,
        step,
        is_void,
        types: types.clone(),
    };
    let result = match *kind {
        RecursionKind::UnionAll => terms.by_steps(false, next)?,
        RecursionKind::Union => terms.by_steps(true, next)?,
        RecursionKind::Fixpoint(limit) => terms.by_rounds(limit),
    };
    *mir = bind(outside, result);
    Ok(())
}

fn not_maintained(what: &str, hint: &str) -> SqlError {
    let what = format!("in a materialized view, an index or SUBSCRIBE, {what}");
    SqlError::unsupported(&what, hint)
}

fn fresh(next: &mut u64) -> u64 {
    *next += 1;
    *next - 1
}

/// Moves out of a step what is the same in all rounds.
struct Hoisting<'a> {
    /// The recursion's own binding, and those that depend on it.
    changing: Vec<u64>,
    /// The bindings around the recursion, the outermost first.
    outside: Vec<(u64, Mir)>,
    next: &'a mut u64,
}

impl Hoisting<'_> {
    fn changes(&self, mir: &Mir) -> bool {
        let mut found = false;
        mir.visit(&mut |node| {
            if let Mir::Get {
                id: Id::Local(id), ..
            } = node
            {
                found |= self.changing.contains(id);
            }
        });
        found
    }

    fn hoist(&mut self, mir: &mut Mir) -> Result<(), SqlError> {
        if !self.changes(mir) {
            let id = fresh(self.next);
            let value = std::mem::replace(mir, get_local(id, mir));
            self.outside.push((id, value));
            return Ok(());
        }
        if let Mir::Let { id, value, body } = mir {
            if self.changes(value) {
                self.changing.push(*id);
            } else {
                self.outside.push((*id, value.take()));
                *mir = body.take();
                return self.hoist(mir);
            }
        }
        if matches!(mir, Mir::Recursive { .. }) {
            return Err(not_maintained(
                "a recursive query that reads the rows of an enclosing recursive query",
                "Make both queries of one WITH MUTUALLY RECURSIVE.",
            ));
        }
        let mut reads_time = false;
        visit_scalars(mir, &mut |scalar| reads_time |= scalar.contains_mz_now());
        if reads_time {
            return Err(not_maintained(
                "comparing the current time with the rows of a recursive query in its own definition",
                "Apply the condition to a table that the query reads, or to its result.",
            ));
        }
        let mut children = mir.children_mut().into_iter();
        children.try_for_each(|child| self.hoist(child))
    }
}

/// A recursion whose base and step read only local bindings.
struct Terms {
    id: u64,
    base: Mir,
    step: Mir,
    /// The step never has rows.
    is_void: bool,
    types: Vec<ColumnType>,
}

impl Terms {
    /// WITH MUTUALLY RECURSIVE.
    fn by_rounds(self, limit: RecursionLimit) -> Mir {
        let ends = copies_values(&self.step) && is_monotone_set(&self.step, self.id);
        let limit = match limit {
            RecursionLimit::Implicit { .. } if ends => RecursionLimit::Unlimited,
            RecursionLimit::Implicit { .. }
            | RecursionLimit::Unlimited
            | RecursionLimit::ReturnAt(_)
            | RecursionLimit::ErrorAt(_) => limit,
        };
        fixpoint(self.id, union([self.base, self.step]), self.types, limit)
    }

    /// WITH RECURSIVE.
    fn by_steps(self, is_distinct: bool, next: &mut u64) -> Result<Mir, SqlError> {
        if is_distinct
            && self
                .types
                .iter()
                .any(|column| keeps_written_form(&column.ty))
        {
            return Err(not_maintained(
                "WITH RECURSIVE with UNION over intervals",
                "Equal intervals can differ. Use UNION ALL, or keep seconds in a number.",
            ));
        }
        // A step that only copies values can produce only finitely many distinct rows.
        let ends = is_distinct && copies_values(&self.step);
        let or = |limit| {
            if ends {
                RecursionLimit::Unlimited
            } else {
                limit
            }
        };
        let dependence = if self.is_void {
            Dependence::Linear
        } else {
            dependence(&self.step, self.id)
        };
        match dependence {
            Dependence::Linear => {
                let all = union([self.base, self.step]);
                let all = if is_distinct { distinct(all) } else { all };
                let limit = or(RecursionLimit::DEFAULT_LINEAR);
                Ok(fixpoint(self.id, all, self.types, limit))
            }
            Dependence::Strict => {
                Ok(self.step_by_step(is_distinct, or(RecursionLimit::DEFAULT), next))
            }
            Dependence::None | Dependence::Other => Err(not_maintained(
                "a recursive term with a part that may return rows when its own query has none",
                "Move a branch of UNION to the non-recursive term, write EXISTS for INTERSECT \
                 and NOT EXISTS for EXCEPT, or use WITH MUTUALLY RECURSIVE.",
            )),
        }
    }

    /// The fixpoint of the three collections.
    fn step_by_step(self, is_distinct: bool, limit: RecursionLimit, next: &mut u64) -> Mir {
        let [last, all, begun] =
            [0, 1, 2].map(|n| ScalarExpr::literal(Datum::Int32(n), SqlType::Int32));
        let arity = self.types.len();
        let mut types = self.types;
        types.push(SqlType::Int32.nullable(false));
        let tagged = |rows: Mir, tag: &ScalarExpr| Mir::Map {
            input: boxed(rows),
            scalars: vec![tag.clone()],
        };
        let part = |rows: Mir, tag: &ScalarExpr| {
            let has_tag = eq(ScalarExpr::Column(arity), tag.clone(), &SqlType::Int32);
            Mir::Project {
                input: boxed(filtered(rows, vec![has_tag])),
                outputs: (0..arity).collect(),
            }
        };
        let (id, found_id) = (fresh(next), fresh(next));
        let before = |tag| {
            let (id, types, keys) = (Id::Local(id), types.clone(), vec![]);
            part(Mir::Get { id, types, keys }, tag)
        };
        let minus = |rows| Mir::Negate { input: boxed(rows) };

        let mut found = union([self.step, self.base.clone(), minus(before(&begun))]);
        if is_distinct {
            let input = boxed(union([distinct(found), minus(before(&all))]));
            found = Mir::Threshold { input };
        }
        let new = get_local(found_id, &found);
        let after = union([
            tagged(new.clone(), &last),
            tagged(union([before(&all), new]), &all),
            tagged(self.base, &begun),
        ]);
        let step = bind(vec![(self.id, before(&last)), (found_id, found)], after);
        part(fixpoint(id, step, types, limit), &all)
    }
}

fn fixpoint(id: u64, step: Mir, types: Vec<ColumnType>, limit: RecursionLimit) -> Mir {
    Mir::Recursive {
        id,
        base: boxed(empty(types.clone())),
        step: boxed(step),
        kind: RecursionKind::Fixpoint(limit),
        types,
    }
}

fn union<const N: usize>(inputs: [Mir; N]) -> Mir {
    let inputs = inputs.into();
    Mir::Union { inputs }
}

fn distinct(input: Mir) -> Mir {
    Mir::Reduce {
        group_key: (0..input.arity()).map(ScalarExpr::Column).collect(),
        input: boxed(input),
        aggregates: vec![],
    }
}
