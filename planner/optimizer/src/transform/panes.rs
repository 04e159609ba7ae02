//! Aggregates hopping windows by *panes*: rows are grouped before they are copied for each window.
//!
//! ```text
//! Reduce by bin(ts) - k: count(*)            Reduce by pane - k: sum(n)
//!   Join                               ->      Join
//!     events                                     Reduce by pane = bin(ts): n = count(*) (events)
//!     Constant k = 0, 1, 2                       Constant k = 0, 1, 2
//! ```
//!
//! A batch of changes is then copied once for each pane that it touches, not once for each row.
//!
//! Every row meets every constant row, so the rows of a pane end in the same groups, and its keys
//! and arguments are evaluated for the same rows as before. It does not apply to aggregates that
//! cannot be combined from parts, nor if equal values of a key can differ. It does not pay if a
//! window is computed from a plain column, or a pane has a single row.

use crate::mir_mfp::MirMfp;
use crate::transform::eager_aggregation::{combined, first_step};
use crate::transform::facts::equal_is_identical;
use crate::transform::join_fusion::join;
use crate::transform::scalars::place;
use crate::transform::temporal::is_continuous;
use plan::scalar::func::Kind;
use plan::{Mir, ScalarExpr};
use planner::mir::boxed;

pub fn panes(mir: &mut Mir) {
    mir.visit_mut_post(&mut |node| {
        if let Some(new) = rewrite(node) {
            *node = new;
        }
    });
}

fn rewrite(node: &Mir) -> Option<Mir> {
    let Mir::Reduce {
        input,
        group_key,
        aggregates,
    } = node
    else {
        return None;
    };
    let (block, [rows, constant]) = product(input)?;
    let over_join = |e: &ScalarExpr| {
        let mut e = e.clone();
        e.permute(&|c| block.projection[c]);
        block.inlined(&e)
    };
    let mut keys = PaneKeys {
        constant_arity: constant.arity(),
        keys: vec![],
    };
    let outer_keys = group_key
        .iter()
        .map(|key| keys.split(over_join(key)?, true));
    let outer_keys: Vec<_> = outer_keys.collect::<Option<_>>()?;
    let partials = aggregates.iter().map(|aggregate| {
        let expr = keys.of_rows(&over_join(&aggregate.expr)?)?;
        Some(first_step(aggregate, expr))
    });
    let partials = partials.collect::<Option<_>>()?;
    let (keys, types) = (keys.keys, rows.types());
    let is_exact = |key: &ScalarExpr| equal_is_identical(&key.typ(&types).ty);
    let is_grouped = |c: &usize| keys.contains(&ScalarExpr::Column(*c));
    let is_unique = rows.keys().iter().any(|key| key.iter().all(is_grouped));
    if is_unique || !keys.iter().all(is_exact) {
        return None;
    }
    let panes = Mir::Reduce {
        input: boxed(rows),
        group_key: keys,
        aggregates: partials,
    };
    combined(join(vec![constant, panes], vec![]), outer_keys, aggregates)
}

/// The two inputs of a cross join with several constant rows, and a block without predicates over
/// it. The block reads the columns of the constant first.
fn product(mir: &Mir) -> Option<(MirMfp, [Mir; 2])> {
    let mut below = mir;
    while let Mir::Map { input, .. } | Mir::Project { input, .. } = below {
        below = input;
    }
    let Mir::Join {
        inputs,
        equivalences,
        ..
    } = below
    else {
        return None;
    };
    let is_constant = |input: &Mir| {
        matches!(input, Mir::Constant { rows: Ok(rows), .. }
            if rows.len() > 1 && rows.iter().all(|(_, diff)| *diff > 0))
    };
    let at = inputs.iter().position(is_constant);
    let at = at.filter(|_| inputs.len() == 2 && equivalences.is_empty())?;
    let (constant, rows) = (inputs[at].clone(), inputs[1 - at].clone());
    let mut order: Vec<usize> = (0..below.arity()).collect();
    order.rotate_left(at * constant.arity());
    let mut reordered = MirMfp::identity(order.len());
    reordered.project(&order);
    let block = reordered.then(MirMfp::extract(mir.clone()).0);
    Some((block, [rows, constant]))
}

/// The group key of the panes.
struct PaneKeys {
    constant_arity: usize,
    keys: Vec<ScalarExpr>,
}

impl PaneKeys {
    /// The expression over the rows alone, unless it reads the constant.
    fn of_rows(&self, e: &ScalarExpr) -> Option<ScalarExpr> {
        let mut e = e.clone();
        let fits = e.support().iter().all(|c| *c >= self.constant_arity);
        fits.then(|| e.permute(&|c| c - self.constant_arity))?;
        Some(e)
    }

    /// Makes keys of the largest parts that read only the rows, and returns the expression over
    /// the constant and these keys.
    fn split(&mut self, mut e: ScalarExpr, is_whole_key: bool) -> Option<ScalarExpr> {
        if e.support().iter().all(|c| *c < self.constant_arity) {
            return Some(e);
        }
        if let Some(key) = self.of_rows(&e) {
            if !is_whole_key && matches!(key, ScalarExpr::Column(_)) || is_continuous(&key) {
                return None;
            }
            let place = place(&mut self.keys, key);
            return Some(ScalarExpr::Column(self.constant_arity + place));
        }
        // A part of a CASE, AND or COALESCE may not be evaluated for every row.
        if !matches!(&e, ScalarExpr::Call { func, .. } if !matches!(func.def().kind, Kind::Lazy(_)))
        {
            return None;
        }
        for part in e.children_mut() {
            *part = self.split(part.clone(), false)?;
        }
        Some(e)
    }
}
