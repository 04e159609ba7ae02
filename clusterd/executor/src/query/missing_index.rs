//! Names the index that a costly query lacks.

use super::indexes::RelationIndexes;
use batch_executor::{Index, wanted_index};
use optimizer::optimize::QueryInputs;
use plan::scalar::EvalCtx;
use plan::{Mir, ScalarExpr};
use state::State;
use std::cmp::Reverse;
use syntax::name::quote;

/// A CREATE INDEX statement for the largest relation of the plan that has no fitting index.
pub(crate) fn missing_index(
    mir: &Mir,
    inputs: &QueryInputs,
    ctx: &EvalCtx,
    state: &State,
) -> Option<String> {
    let catalog = state.catalog();
    let mut inputs = Vec::from_iter(inputs);
    inputs.sort_by_key(|(_, input)| {
        Reverse(
            input
                .stored
                .as_ref()
                .and_then(|of| state.shard(of.shard))
                .map(|of| of.rows()),
        )
    });
    inputs.into_iter().find_map(|(id, input)| {
        let wanted = wanted_index(mir, *id, ctx);
        let key = Vec::from_iter(wanted.iter().copied().map(ScalarExpr::Column));
        let serves = |index: &Index| index.key.starts_with(&key);
        if key.is_empty()
            || RelationIndexes::new(*id, input, catalog)
                .indexes()
                .iter()
                .any(serves)
        {
            return None;
        }
        let item = catalog.item(*id)?;
        let names = wanted
            .iter()
            .map(|column| Some(quote(&item.columns()?.get(*column)?.name)));
        Some(format!(
            "CREATE INDEX ON {} ({})",
            quote(&item.name),
            names.collect::<Option<Vec<_>>>()?.join(", ")
        ))
    })
}
