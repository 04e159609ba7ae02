//! The parts of a correlated subquery that read no enclosing row are computed once, and crossed with the keys.
//!
//! ```text
//! .. WHERE a IS NULL OR a IN (SELECT id FROM t ORDER BY id LIMIT 3)
//!
//! TopK by a (Join (keys, t))     ->     Join (keys, TopK (t))
//! ```
//!
//! The optimizer moves keys past filters and joins, but not out of a group: each key would sort or aggregate all rows
//! again. A part that can fail is computed only if there is any key. One that draws random numbers or calls routines
//! has other rows for each key, so its groups stay below the keys.

use super::{Lower, Lowered, Outer, bind, for_each_key, get_local, guard, is_unit};
use crate::hir::{Hir, HirScalar};
use crate::statement::stages::calls_routines;
use repr::SqlError;
use std::collections::BTreeMap;

/// When a relation that does not read the outer keys is computed.
pub(super) enum Once {
    Always,
    IfAnyKey,
}

/// `None` if the relation is computed for each key.
pub(super) fn once(hir: &Hir, outer: &Outer) -> Option<Once> {
    let has_groups = matches!(
        hir,
        Hir::Reduce { .. } | Hir::TopK { .. } | Hir::Window { .. }
    );
    let may_help = has_groups || outer.guard.is_some();
    if !may_help || is_unit(&outer.keys) || hir.is_correlated() {
        return None;
    }
    let is_repeatable = !is_drawn(hir) && !calls_routines(hir);
    if !guard::can_fail(hir) {
        return (is_repeatable || outer.guard.is_some()).then_some(Once::Always);
    }
    // Keys without a column besides the guard are at most one row already.
    let has_columns = outer.arity() > usize::from(outer.guard.is_some());
    (has_groups && has_columns && is_repeatable).then_some(Once::IfAnyKey)
}

fn is_drawn(hir: &Hir) -> bool {
    let draws = |scalar: &HirScalar| {
        scalar.is_drawn()
            || scalar.any(&mut |part| matches!(part, HirScalar::Exists(of) | HirScalar::Subquery(of, _) if is_drawn(of)))
    };
    hir.scalars().into_iter().any(draws) || hir.children().iter().any(|(child, _)| is_drawn(child))
}

impl Lower {
    pub(super) fn uncorrelated(
        &mut self,
        hir: Hir,
        outer: &Outer,
        once: Once,
    ) -> Result<Lowered, SqlError> {
        if let Once::Always = once {
            let Lowered { mir, types } = self.relation(hir, &Outer::unit())?;
            return Ok(for_each_key(outer, mir, types));
        }
        let keys = Lowered {
            mir: outer.keys.clone(),
            types: outer.types.clone(),
        };
        let (any_key, id) = (
            keys.project(Vec::from_iter(outer.guard)).distinct(),
            self.fresh(),
        );
        let one_key = Outer {
            keys: get_local(id, &any_key.types),
            values: vec![None; any_key.types.len()],
            types: any_key.types,
            columns: BTreeMap::new(),
            guard: outer.guard.map(|_| 0),
        };
        let rows = self.relation(hir, &one_key)?;
        let own = (one_key.arity()..rows.types.len()).collect();
        let Lowered { mir, types } = rows.project(own);
        Ok(for_each_key(outer, bind(id, any_key.mir, mir), types))
    }
}
