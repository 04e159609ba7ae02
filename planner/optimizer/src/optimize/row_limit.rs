//! Turns the LIMIT of a query that runs once into a TopK.
//!
//! Expressions that ORDER BY does not need are computed above it, only for the remaining rows. Ties
//! are broken by the input columns, in the TopK and in the finishing: otherwise pagination would repeat
//! some rows and skip others. Columns after a unique key break no tie, so an index need not have them.
//!
//! ```text
//! SELECT f(a) FROM t (id, a, b, c) ORDER BY b LIMIT 3
//!
//! Map f(a) (TopK order by b, id limit 3 (Project id, a, b (t)))
//! ```

use plan::mir::ColumnOrder;
use plan::{Finishing, Mir, ScalarExpr};
use std::collections::BTreeSet;

pub(super) fn push_limit(mir: Mir, finishing: &mut Finishing, limit: ScalarExpr) -> Mir {
    let (mut outputs, mir) = match mir {
        Mir::Project { input, outputs } => (outputs, *input),
        mir => (Vec::from_iter(0..mir.arity()), mir),
    };
    let mut order_key = finishing.order_by.clone();
    for term in &mut order_key {
        term.column = outputs[term.column];
    }
    let (mut scalars, mut mir) = match mir {
        Mir::Map { input, scalars } if order_key.iter().all(|o| o.column < input.arity()) => {
            (scalars, *input)
        }
        mir => (vec![], mir),
    };
    for column in tie_breakers(&mir, &order_key) {
        order_key.push(ascending(column));
        // The finishing projects this column away.
        finishing.order_by.push(ascending(outputs.len()));
        outputs.push(column);
    }

    let arity = mir.arity();
    let mut needed = BTreeSet::from_iter(scalars.iter().flat_map(ScalarExpr::support));
    needed.extend(outputs.iter().copied().chain(arity..arity + scalars.len()));
    let mut needed = Vec::from_iter(needed);
    let position = |column| needed.partition_point(|of| *of < column);
    let sorted = order_key.iter_mut().map(|term| &mut term.column);
    sorted
        .chain(&mut outputs)
        .for_each(|column| *column = position(*column));
    scalars.iter_mut().for_each(|of| of.permute(&position));
    needed.retain(|column| *column < arity);
    if needed.len() < arity {
        let (input, outputs) = (Box::new(mir), needed);
        mir = Mir::Project { input, outputs };
    }

    let mut input = Box::new(Mir::TopK {
        input: Box::new(mir),
        group_key: vec![],
        order_key,
        limit: Some(limit),
        offset: 0,
    });
    if !scalars.is_empty() {
        input = Box::new(Mir::Map { input, scalars });
    }
    Mir::Project { input, outputs }
}

/// The columns that the order lacks, up to the one that completes a unique key.
fn tie_breakers(mir: &Mir, order: &[ColumnOrder]) -> Vec<usize> {
    let types = mir.types();
    let is_unsorted = |column: &usize| order.iter().all(|term| term.column != *column);
    // Different values of other types, such as 1.0 and 1.00, may still tie.
    let is_exact = |column: &usize| !types[*column].ty.without_typmod().needs_key_canonical();
    let keys = mir
        .keys()
        .into_iter()
        .filter(|key| key.iter().all(is_exact));
    let ends = keys.map(|key| {
        key.into_iter()
            .rfind(is_unsorted)
            .map_or(0, |last| last + 1)
    });
    let end = ends.min().unwrap_or(types.len());
    (0..end).filter(is_unsorted).collect()
}

fn ascending(column: usize) -> ColumnOrder {
    ColumnOrder {
        column,
        desc: false,
        nulls_last: true,
    }
}
