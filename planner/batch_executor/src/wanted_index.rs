//! The index that would let a query read fewer rows of a relation, for the hint of an error.

use super::origin::origin;
use super::read_set::filtered_ranges;
use plan::scalar::EvalCtx;
use plan::{Mir, ScalarExpr};
use repr::GlobalId;

/// The columns that the plan compares with values, or else those by which it joins the relation. The
/// columns of the order of its LIMIT follow.
pub fn wanted_index(plan: &Mir, id: GlobalId, ctx: &EvalCtx) -> Vec<usize> {
    let column_of =
        |plan: &Mir, e: &ScalarExpr| origin(plan, e).filter(|(of, _)| *of == id)?.1.as_column();
    let (mut joined, mut sorted) = (vec![], vec![]);
    plan.visit(&mut |node| match node {
        Mir::Join { equivalences, .. } => joined.extend(
            equivalences
                .iter()
                .flatten()
                .filter_map(|e| column_of(node, e)),
        ),
        Mir::TopK {
            input, order_key, ..
        } => sorted.extend(
            order_key
                .iter()
                .map_while(|term| column_of(input, &ScalarExpr::Column(term.column))),
        ),
        _ => {}
    });
    let ranges = filtered_ranges(plan, id, ctx);
    let filtered = ranges.iter().flat_map(|range| range.ordered_parts());
    let mut columns = Vec::from_iter(filtered.filter_map(ScalarExpr::as_column));
    if columns.is_empty() {
        columns.extend(joined.first());
    }
    columns.extend(sorted);
    let mut seen = std::collections::BTreeSet::new();
    columns.retain(|column| seen.insert(*column));
    columns
}
