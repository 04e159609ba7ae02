//! Finds the columns that a recursion carries along unchanged.
//!
//! A recursion in a subquery or a function has the outer row's key in such columns. So when a join
//! needs only some keys, the recursion is run for those alone.

use crate::expressions::{has_padding, peeled};
use crate::join::Classes;
use crate::restriction::passes_through;
use plan::mir::{Id, Mir, RecursionKind};
use plan::scalar::ScalarExpr;

/// Whether the plan is a recursion in which rows lead only to rows with the same value in this
/// column. A condition on the column can then be applied to the rows that it begins with.
pub(crate) fn is_partitioned_by(plan: &Mir, column: usize) -> bool {
    let Mir::Recursive {
        id,
        step,
        kind: RecursionKind::UnionAll | RecursionKind::Union,
        types,
        ..
    } = plan
    else {
        return false;
    };
    let mut check = PartitionCheck {
        id: *id,
        column,
        changing: vec![],
        visits: 0,
    };
    !has_padding(&types[column].ty) && check.carries(step, &ScalarExpr::Column(column))
}

/// The most operators that a [`PartitionCheck`] visits.
const VISITS_MAX: usize = 256;

struct PartitionCheck<'m> {
    /// The rows of the step before, and their column.
    id: u64,
    column: usize,
    /// Bindings inside the step whose values depend on those rows.
    changing: Vec<(u64, &'m Mir)>,
    visits: usize,
}

impl<'m> PartitionCheck<'m> {
    fn is_changing(&self, plan: &Mir) -> bool {
        let mut found = false;
        plan.visit(&mut |node| {
            found |= matches!(node, Mir::Get { id: Id::Local(id), .. }
                if *id == self.id || self.changing.iter().any(|(bound, _)| bound == id));
        });
        found
    }

    /// Whether each row of the plan follows from those rows of the step before alone whose column
    /// has the value of `e`.
    fn carries(&mut self, plan: &'m Mir, e: &ScalarExpr) -> bool {
        self.visits += 1;
        let Some(column) = peeled(e).as_column().filter(|_| self.visits <= VISITS_MAX) else {
            return false;
        };
        match plan {
            Mir::Get { id, .. } if *id == Id::Local(self.id) => column == self.column,
            Mir::Get { id, .. } => {
                let bound = self.changing.iter().find(|(of, _)| Id::Local(*of) == *id);
                bound
                    .copied()
                    .is_some_and(|(_, value)| self.carries(value, e))
            }
            Mir::Let { id, value, body } => {
                if self.is_changing(value) {
                    self.changing.push((*id, value));
                }
                self.carries(body, e)
            }
            Mir::Project { input, outputs } => {
                self.carries(input, &ScalarExpr::Column(outputs[column]))
            }
            Mir::Map { input, .. } | Mir::Filter { input, .. } => {
                column < input.arity() && self.carries(input, e)
            }
            Mir::Reduce {
                input, group_key, ..
            } => (group_key.get(column)).is_some_and(|key| self.carries(input, key)),
            Mir::Join {
                inputs,
                equivalences,
                ..
            } => {
                let classes = Classes::new(inputs, equivalences);
                self.is_changing(plan)
                    && inputs.iter().enumerate().all(|(at, input)| {
                        !self.is_changing(input)
                            || (classes.over_input(e, at)).is_some_and(|e| self.carries(input, &e))
                    })
            }
            Mir::Constant { .. } | Mir::Recursive { .. } => false,
            Mir::FlatMap { .. }
            | Mir::TopK { .. }
            | Mir::Negate { .. }
            | Mir::Threshold { .. }
            | Mir::Union { .. }
            | Mir::ArrangeBy { .. }
            | Mir::Barrier { .. }
            | Mir::Window { .. } => {
                passes_through(plan, column)
                    && plan.children().into_iter().all(|of| self.carries(of, e))
            }
        }
    }
}
