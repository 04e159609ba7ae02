//! Analyses of the step of a recursion. All parts of it that do not depend on the rows of the
//! recursion must be reads of bindings. The answers are conservative.

use plan::mir::Id;
use plan::{KnownFunc, Mir, ScalarExpr};
use std::collections::BTreeMap;

/// How a plan depends on the rows of a binding. Each variant promises less than the one before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Dependence {
    None,
    /// `f(a + b) = f(a) + f(b)`
    Linear,
    /// An empty input gives an empty output.
    Strict,
    Other,
}

pub fn dependence(step: &Mir, id: u64) -> Dependence {
    dependence_in(step, &mut BTreeMap::from([(id, Dependence::Linear)]))
}

fn dependence_in(mir: &Mir, locals: &mut BTreeMap<u64, Dependence>) -> Dependence {
    use Dependence::{Linear, None, Other, Strict};
    match mir {
        Mir::Get {
            id: Id::Local(id), ..
        } => locals.get(id).copied().unwrap_or(None),
        Mir::Get { .. } | Mir::Constant { .. } => None,
        Mir::Let { id, value, body } => {
            let value = dependence_in(value, locals);
            locals.insert(*id, value);
            dependence_in(body, locals)
        }
        Mir::Project { input, .. }
        | Mir::Map { input, .. }
        | Mir::FlatMap { input, .. }
        | Mir::Filter { input, .. }
        | Mir::Negate { input }
        | Mir::ArrangeBy { input, .. }
        | Mir::Barrier { input } => dependence_in(input, locals),
        Mir::Reduce { input, .. }
        | Mir::TopK { input, .. }
        | Mir::Threshold { input }
        | Mir::Window { input, .. } => dependence_in(input, locals).max(Strict),
        Mir::Join { inputs, .. } => {
            let inputs = inputs.iter().map(|input| dependence_in(input, locals));
            let dependent = inputs.filter(|input| *input != None);
            // One empty input makes the join empty.
            dependent
                .reduce(|a, b| a.min(b).max(Strict))
                .unwrap_or(None)
        }
        Mir::Union { inputs } => {
            let of = |input| match dependence_in(input, locals) {
                None | Other => Other,
                known @ (Linear | Strict) => known,
            };
            inputs.iter().map(of).max().unwrap_or(None)
        }
        Mir::Recursive { .. } => Other,
    }
}

/// Whether each value of the result is a constant, or a value that the step has read.
pub fn copies_values(step: &Mir) -> bool {
    fn is_copy(scalar: &ScalarExpr) -> bool {
        match scalar {
            ScalarExpr::Column(_) | ScalarExpr::Literal(..) | ScalarExpr::Param(..) => true,
            // Applied twice, it gives the same.
            ScalarExpr::Call { func, args, .. } => {
                func.is(KnownFunc::KeyCanonical) && args.iter().all(is_copy)
            }
            ScalarExpr::If { .. } | ScalarExpr::Unmaterializable(_) => false,
        }
    }
    let by_itself = match step {
        Mir::Map { scalars, .. } => scalars.iter().all(is_copy),
        Mir::Reduce {
            group_key,
            aggregates,
            ..
        } => aggregates.is_empty() && group_key.iter().all(is_copy),
        Mir::FlatMap { .. } | Mir::Window { .. } | Mir::Recursive { .. } => false,
        Mir::Constant { .. }
        | Mir::Get { .. }
        | Mir::Let { .. }
        | Mir::Project { .. }
        | Mir::Filter { .. }
        | Mir::Join { .. }
        | Mir::TopK { .. }
        | Mir::Negate { .. }
        | Mir::Threshold { .. }
        | Mir::Union { .. }
        | Mir::ArrangeBy { .. }
        | Mir::Barrier { .. } => true,
    };
    by_itself && step.children().into_iter().all(copies_values)
}

/// Whether the step only adds rows from round to round, and does not see how often a row of the
/// binding occurs. Such a fixpoint ends when no new row is found.
pub fn is_monotone_set(step: &Mir, id: u64) -> bool {
    counts_rows(step, &mut vec![id]) == Some(false)
}

/// Whether multiplicities depend on those of the bindings in `counted`; `None` if the plan may not
/// be monotone.
fn counts_rows(mir: &Mir, counted: &mut Vec<u64>) -> Option<bool> {
    match mir {
        Mir::Get {
            id: Id::Local(id), ..
        } => Some(counted.contains(id)),
        Mir::Let { id, value, body } => {
            if counts_rows(value, counted)? {
                counted.push(*id);
            }
            counts_rows(body, counted)
        }
        Mir::Reduce {
            input, aggregates, ..
        } if aggregates.is_empty() => counts_rows(input, counted).map(|_| false),
        Mir::Constant { .. }
        | Mir::Get { .. }
        | Mir::Project { .. }
        | Mir::Map { .. }
        | Mir::FlatMap { .. }
        | Mir::Filter { .. }
        | Mir::Join { .. }
        | Mir::Union { .. }
        | Mir::ArrangeBy { .. }
        | Mir::Barrier { .. } => {
            let mut children = mir.children().into_iter();
            children.try_fold(false, |any, child| {
                Some(counts_rows(child, counted)? || any)
            })
        }
        Mir::Reduce { .. }
        | Mir::TopK { .. }
        | Mir::Negate { .. }
        | Mir::Threshold { .. }
        | Mir::Window { .. }
        | Mir::Recursive { .. } => None,
    }
}
