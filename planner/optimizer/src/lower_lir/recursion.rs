//! Lowers a fixpoint in the form that `transform::fixpoints` gives it.

use crate::lower_lir::Lowering;
use crate::lower_lir::sources::children_mut;
use crate::transform::fold_constants::is_empty;
use plan::Mir;
use plan::lir::Node;
use plan::mir::RecursionKind;
use repr::{SqlError, SqlState};

impl Lowering<'_> {
    pub(crate) fn lower_recursion(
        &mut self,
        id: u64,
        base: &Mir,
        step: Mir,
        kind: RecursionKind,
    ) -> Result<Node, SqlError> {
        let (RecursionKind::Fixpoint(limit), true) = (kind, is_empty(base)) else {
            let message = "a recursion was not rewritten to a fixpoint";
            return Err(SqlError::new(SqlState::INTERNAL_ERROR, message));
        };
        let mut step = Box::new(self.lower(step)?);
        remove_arrangements(&mut step);
        Ok(Node::Recursive { id, step, limit })
    }
}

/// The joins of a loop keep their inputs themselves, with the round of each change.
fn remove_arrangements(node: &mut Node) {
    children_mut(node).into_iter().for_each(remove_arrangements);
    if let Node::ArrangeBy { input, .. } = node {
        *node = std::mem::replace(input, Node::Union { inputs: vec![] });
    }
}
