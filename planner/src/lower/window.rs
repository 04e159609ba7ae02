//! Window functions: the outer keys are prepended to the partition key, so that rows of different
//! enclosing rows never share a partition.
//!
//! ```text
//! PARTITION BY a     ->     PARTITION BY outer keys, a
//! ```
//!
//! If equal values of a partition column can differ (1.0 and 1.00), its canonical form is used.

use super::{Lowered, by_equality};
use plan::mir::ColumnOrder;
use plan::{Mir, WindowExpr};

/// `arity` is the number of outer keys, which begin each row. The other columns are those of the
/// relation.
pub(super) fn window(
    input: Lowered,
    partition_key: Vec<usize>,
    mut order_key: Vec<ColumnOrder>,
    mut functions: Vec<WindowExpr>,
    arity: usize,
) -> Lowered {
    let width = input.types.len();
    let (input, partition_key) = by_equality(input, partition_key, arity);
    order_key.iter_mut().for_each(|term| term.column += arity);
    functions.iter_mut().for_each(|f| f.permute(&|c| c + arity));
    let helpers = input.types.len();
    let added: Vec<_> = functions.iter().map(|f| f.typ(&input.types)).collect();
    let outputs = (0..width).chain(helpers..helpers + added.len()).collect();
    let mut types = input.types;
    types.extend(added);
    let mir = Mir::Window {
        input: Box::new(input.mir),
        partition_key: (0..arity).chain(partition_key).collect(),
        order_key,
        functions,
    };
    Lowered { mir, types }.project(outputs)
}
