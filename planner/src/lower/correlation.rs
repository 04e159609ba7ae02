//! The outer keys of a subquery: the distinct values that it reads from the enclosing rows.
//!
//! A subquery's result depends only on these values, so rows that agree in them share one
//! computation.
//!
//! ```text
//! input (a, b): (1, x), (1, y), (2, x)      the subquery reads a
//! keys (a):     (1), (2)
//! ```
//!
//! The input is read twice, for the keys and for the join back, so it is bound to a local name.
//! Whatever reads either binding must be passed through `Correlation::close`.

use super::scalar::column;
use super::{Lower, Lowered, Outer, bind, get_local, identity, map, same_key};
use crate::hir::{ColumnRef, Hir};
use crate::mir::expr::{self, filtered};
use plan::{Mir, ScalarExpr};
use repr::SqlType;
use std::collections::BTreeMap;

/// The outer columns that a subquery reads.
pub(super) struct Correlation {
    /// Each key, over the input.
    pub(super) columns: Vec<ScalarExpr>,
    pub(super) outer: Outer,
    /// The keys that the guard leaves out of `outer`.
    pub(super) skipped: Option<Mir>,
    /// Bindings that must enclose whatever uses them: the input, then the keys.
    bindings: Vec<(u64, Mir)>,
}

impl Correlation {
    /// Makes the key columns of a second join input equal to the input's.
    pub(super) fn equivalences(&self, input_arity: usize) -> Vec<Vec<ScalarExpr>> {
        self.columns
            .iter()
            .zip(&self.outer.types)
            .enumerate()
            .map(|(i, (c, ty))| {
                let right = ScalarExpr::Column(input_arity + i);
                same_key(c.clone(), right, ty, ty)
            })
            .collect()
    }

    pub(super) fn close(self, body: Mir) -> Mir {
        self.bindings
            .into_iter()
            .rev()
            .fold(body, |body, (id, value)| bind(id, value, body))
    }
}

impl Lower {
    /// Finds the columns of `input` that the relation reads, binds `input` if there are any, and
    /// makes the distinct keys. A guard is appended to `input`, and is the last column of the keys.
    pub(super) fn correlate(
        &mut self,
        relation: &Hir,
        input: &mut Lowered,
        outer: &Outer,
        guard: Option<ScalarExpr>,
    ) -> Correlation {
        let mut columns: Vec<usize> = vec![];
        let mut places = BTreeMap::new();
        for c in relation.outer_columns() {
            let here = column(
                ColumnRef {
                    level: c.level - 1,
                    index: c.index,
                },
                outer,
            );
            let position = columns.iter().position(|known| *known == here);
            let position = position.unwrap_or_else(|| {
                columns.push(here);
                columns.len() - 1
            });
            places.insert(c, position);
        }
        let guard = guard.map(|guard| {
            columns.push(input.types.len());
            input.mir = map(input.mir.take(), vec![guard]);
            input.types.push(SqlType::Bool.nullable(false));
            columns.len() - 1
        });
        if columns.is_empty() {
            return Correlation {
                columns: vec![],
                outer: Outer::unit(),
                skipped: None,
                bindings: vec![],
            };
        }
        let input_id = self.fresh();
        let value = std::mem::replace(&mut input.mir, get_local(input_id, &input.types));
        // A key from an enclosing query has already been replaced by its identity.
        let known = |c: usize| outer.values.get(c).cloned();
        let own = |c: usize| Some(input.types[c].ty.clone()).filter(SqlType::needs_key_canonical);
        let values: Vec<Option<SqlType>> = columns
            .iter()
            .map(|c| known(*c).unwrap_or_else(|| own(*c)))
            .collect();
        let keys = Lowered {
            mir: input.mir.clone(),
            types: input.types.clone(),
        };
        let (mut exprs, mut identities, mut outputs) = (vec![], vec![], vec![]);
        for c in columns {
            if known(c).is_none() && own(c).is_some() {
                outputs.push(keys.types.len() + identities.len());
                identities.push(identity(ScalarExpr::Column(c)));
                exprs.push(identity(ScalarExpr::Column(c)));
            } else {
                outputs.push(c);
                exprs.push(ScalarExpr::Column(c));
            }
        }
        let keys = keys.map(identities).project(outputs);
        let keys = keys.distinct();
        let keys_id = self.fresh();
        let all = || get_local(keys_id, &keys.types);
        let only = |predicate| filtered(all(), vec![predicate]);
        let (wanted, skipped) = match guard.map(ScalarExpr::Column) {
            Some(guard) => (only(guard.clone()), Some(only(expr::not(guard)))),
            None => (all(), None),
        };
        Correlation {
            columns: exprs,
            skipped,
            outer: Outer {
                keys: wanted,
                types: keys.types,
                values,
                columns: places,
                guard,
            },
            bindings: vec![(input_id, value), (keys_id, keys.mir)],
        }
    }
}
