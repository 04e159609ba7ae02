//! Finds the index in which a row can look up whether a plan has its key.

use super::access::Stored;
use super::expressions::{canonical, conditions, is_not_null, narrowed, over_input, substituted};
use super::side::lookup_cast;
use super::{AccessPlanner, IndexKind};
use plan::mfp::Mfp;
use plan::mir::Mir;
use plan::scalar::ScalarExpr;
use repr::{ColumnType, SqlError};

/// Pairs of equal expressions: over the rows that look up, and over the plan.
pub(super) type KeyPairs = [(ScalarExpr, ScalarExpr)];

/// An index that begins with the columns of a key.
pub(super) struct IndexMatch<'q> {
    pub stored: Stored<'q>,
    pub index: usize,
    pub has_one_match: bool,
    /// Turns the rows of the relation into those of the plan.
    pub block: Mfp,
    /// Where each column of the index is in the key.
    pub order: Vec<usize>,
    /// The values to look up, over the key in that order.
    pub lookup: Vec<ScalarExpr>,
}

impl IndexMatch<'_> {
    /// The block that puts the values to look up before a row of this arity. `types` are those of the plan.
    pub fn keyed(&self, key: &KeyPairs, types: &[ColumnType], arity: usize) -> Mfp {
        let own = self.order.iter().map(|at| &key[*at]);
        let own = Vec::from_iter(own.map(|(own, other)| canonical_like(own, other, types)));
        let values = self.lookup.iter().map(|e| substituted(e, &own));
        Mfp::identity(arity)
            .map(values)
            .project((arity..arity + own.len()).chain(0..arity))
    }
}

/// The canonical value of `e`, which is compared with an expression over columns of these types.
pub(super) fn canonical_like(
    e: &ScalarExpr,
    like: &ScalarExpr,
    types: &[ColumnType],
) -> ScalarExpr {
    canonical(e.clone(), &like.typ(types).ty.without_typmod())
}

/// Whether the plan has at most one row for each value of the key.
pub(super) fn is_unique_by(plan: &Mir, key: &KeyPairs) -> bool {
    let is_known = |c: &usize| key.iter().any(|(_, of)| *of == ScalarExpr::Column(*c));
    plan.keys().iter().any(|unique| unique.iter().all(is_known))
}

/// A block over a plan that has the same rows as this one, but may repeat them.
pub(super) fn with_duplicates(plan: &Mir) -> (Mfp, &Mir) {
    if let Mir::Reduce {
        input,
        group_key,
        aggregates,
    } = plan
        && aggregates.is_empty()
    {
        let (block, base) = Mfp::extract_from(input);
        let outputs = block.output_arity()..block.output_arity() + group_key.len();
        return (block.map(group_key.iter().cloned()).project(outputs), base);
    }
    Mfp::extract_from(plan)
}

impl<'q> AccessPlanner<'q> {
    /// The index whose first parts are those of the key, if the plan is a block over a stored relation.
    pub fn index_for_key(
        &self,
        (block, base): (Mfp, &'q Mir),
        key: &KeyPairs,
    ) -> Result<Option<IndexMatch<'q>>, SqlError> {
        let parts = key.iter().map(|(_, other)| over_input(&block, other));
        let parts: Option<Vec<ScalarExpr>> = parts.collect();
        let Some((stored, parts)) = Stored::of(base).zip(parts) else {
            return Ok(None);
        };
        let mut conditions = conditions(&block);
        conditions.extend(parts.iter().map(is_not_null));
        let indexes = self.env.relations.indexes(stored.id);
        let mut indexes: Vec<_> = indexes.iter().enumerate().collect();
        indexes.sort_by_key(|(_, index)| index.key.len());
        for (at, index) in indexes {
            let place = |part| {
                let mut each = parts.iter().enumerate();
                each.find_map(|(at, e)| Some((at, lookup_cast(part, e, stored)?)))
            };
            let places = index.key.iter().take(parts.len()).map_while(place);
            let (order, casts): (Vec<usize>, Vec<_>) = places.unzip();
            let lookup = casts.iter().enumerate().map(|(at, cast)| match cast {
                Some(widening) => {
                    let wide = parts[order[at]].typ(stored.types).ty;
                    narrowed(ScalarExpr::Column(at), widening, &wide)
                }
                None => ScalarExpr::Column(at),
            });
            let is_whole = !order.is_empty() && (0..parts.len()).all(|at| order.contains(&at));
            if is_whole && self.can_look_up(stored, at, index, &conditions)? {
                return Ok(Some(IndexMatch {
                    stored,
                    index: at,
                    has_one_match: index.kind == IndexKind::Unique
                        && order.len() == index.key.len(),
                    block,
                    lookup: lookup.collect(),
                    order,
                }));
            }
        }
        Ok(None)
    }
}
