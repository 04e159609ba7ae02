//! Lowers a range join: the best two inequalities between its sides leave the block above it.
//!
//! The operator then knows which columns are only compared, and can tell that a row has moved.

use crate::lower_lir::join::canonical_type;
use crate::lower_lir::{Lowering, canonical, finished, to_mfp};
use crate::mir_mfp::MirMfp;
use crate::transform::comparisons::{best_two, with_conjuncts};
use plan::lir::{Comparison, JoinPlan, Node, RangeJoin};
use plan::{Mir, ScalarExpr};
use repr::{ColumnType, SqlError};

impl Lowering<'_> {
    /// There are two inputs, and each class has a member of the first, then one of the second.
    pub(super) fn lower_range_join(
        &mut self,
        block: MirMfp,
        inputs: Vec<Mir>,
        classes: Vec<Vec<ScalarExpr>>,
    ) -> Result<Node, SqlError> {
        assert!(inputs.len() == 2 && classes.iter().all(|class| class.len() == 2));
        let arities = [inputs[0].arity(), inputs[1].arity()];
        let types: Vec<ColumnType> = inputs.iter().flat_map(Mir::types).collect();
        let localized = |side: usize, e: &ScalarExpr| {
            let mut e = e.clone();
            e.permute(&|c| c - side * arities[0]);
            e
        };
        let keys = [0, 1].map(|side| {
            let key = classes.iter().map(|class| {
                let member = localized(side, &class[side]);
                match canonical_type(class, &types) {
                    Some(ty) => canonical(member, ty),
                    None => member,
                }
            });
            key.collect()
        });
        let mut block = with_conjuncts(block);
        let searched = best_two(&block.predicates, &types, arities[0]);
        for inequality in searched.iter().rev() {
            block.predicates.remove(inequality.predicate);
        }
        let mut comparisons = searched.iter().map(|inequality| {
            let left_is_lesser = inequality.left_operand(arities[0]) == Some(0);
            let operand = |side: usize| if left_is_lesser { side } else { 1 - side };
            Comparison {
                operands: [0, 1].map(|side| localized(side, &inequality.operands[operand(side)])),
                left_is_lesser,
                is_strict: inequality.is_strict,
                null_passes: [0, 1].map(|side| inequality.is_open[operand(side)]),
            }
        });
        let join = RangeJoin {
            arities,
            keys,
            first: comparisons.next(),
            second: comparisons.next(),
            closure: finished(to_mfp(block), self.time)?,
        };
        let inputs = inputs.into_iter().map(|input| self.lower(input));
        Ok(Node::Join {
            inputs: inputs.collect::<Result<_, _>>()?,
            plan: JoinPlan::Range(Box::new(join)),
        })
    }
}
