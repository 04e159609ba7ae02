//! Recursive WITH queries.
//!
//! A recursive query that reads enclosing rows is computed for all of them at once, like any
//! relation. Each row carries its outer key through every step, and the step's joins match
//! that key, so the recursions of different keys never mix.
//!
//! ```text
//! base (n), step (n) -> (n + 1) while n < t.max
//! base (max, n), step (max, n) -> (max, n + 1) while n < max      for each distinct t.max
//! ```
//!
//! Only the keys that the recursion reads are carried. One that reads none is computed once.

use super::{
    Lower, Lowered, Outer, bind, canonical, for_each_key, get_local, join, keeps_written_form,
    project, same_key,
};
use crate::hir::{ColumnRef, Hir, HirScalar};
use plan::mir::RecursionKind;
use plan::{Mir, ScalarExpr};
use repr::{ColumnType, SqlError, SqlState};
use std::collections::BTreeMap;

/// A recursion as the HIR has it.
pub(super) struct Terms {
    pub id: u64,
    pub base: Hir,
    pub step: Hir,
    pub kind: RecursionKind,
    /// The types of its own columns.
    pub types: Vec<ColumnType>,
}

/// The rows found last, inside a step.
pub(super) struct WorkingTable {
    local: u64,
    /// The keys, then the recursion's own columns.
    types: Vec<ColumnType>,
    /// The key that each parameter is.
    keys: Vec<usize>,
    width: usize,
    /// The keys for which the recursion runs, if its rows carry them unchanged.
    carried: Option<Mir>,
}

fn references(params: &[HirScalar]) -> impl Iterator<Item = ColumnRef> {
    params.iter().filter_map(|param| match param {
        HirScalar::Column(c) => Some(*c),
        _ => None,
    })
}

/// Equal rows are shown in one form where they count as one, as by DISTINCT. Of equal intervals,
/// which move a date to different days, the first is shown.
fn canonical_rows(rows: Lowered, distinct: bool) -> Lowered {
    let arity = rows.types.len();
    let (mut forms, mut outputs) = (vec![], vec![]);
    for (i, column) in rows.types.iter().enumerate() {
        if distinct && column.ty.needs_key_canonical() && !keeps_written_form(&column.ty) {
            outputs.push(arity + forms.len());
            forms.push(canonical(ScalarExpr::Column(i), &column.ty));
        } else {
            outputs.push(i);
        }
    }
    if forms.is_empty() {
        rows
    } else {
        rows.map(forms).project(outputs)
    }
}

impl Lower {
    pub(super) fn recursive(
        &mut self,
        terms: Terms,
        params: &[HirScalar],
        outer: &Outer,
    ) -> Result<Lowered, SqlError> {
        let own = terms.types.clone();
        if params.is_empty() {
            let Lowered { mir, .. } = self.terms(terms, params, &Outer::unit())?;
            return Ok(for_each_key(outer, mir, own));
        }
        // The keys are those that the terms read: others would only repeat the rows.
        let mut columns: Vec<usize> = vec![];
        let mut places = BTreeMap::new();
        for c in references(params) {
            let column = outer.columns[&c];
            let place = columns.iter().position(|known| *known == column);
            let place = place.unwrap_or_else(|| {
                columns.push(column);
                columns.len() - 1
            });
            places.insert(c, place);
        }
        let keys = Lowered {
            mir: outer.keys.clone(),
            types: outer.types.clone(),
        };
        let keys = keys.project(columns.clone()).distinct();
        let local = self.fresh();
        let inner = Outer {
            keys: get_local(local, &keys.types),
            types: keys.types.clone(),
            values: columns
                .iter()
                .map(|c| outer.values.get(*c).cloned().flatten())
                .collect(),
            columns: places,
            guard: None,
        };
        let found = self.terms(terms, params, &inner)?;
        let (arity, width) = (outer.arity(), columns.len());
        let equivalences = columns.iter().enumerate().map(|(i, column)| {
            let (left, right) = (ScalarExpr::Column(*column), ScalarExpr::Column(arity + i));
            same_key(left, right, &outer.types[*column], &inner.types[i])
        });
        let joined = join(vec![outer.keys.clone(), found.mir], equivalences.collect());
        let outputs = (0..arity).chain(arity + width..arity + width + own.len());
        let mir = bind(local, keys.mir, project(joined, outputs.collect()));
        let mut types = outer.types.clone();
        types.extend(own);
        Ok(Lowered { mir, types })
    }

    /// The keys, then the columns of the recursion.
    fn terms(
        &mut self,
        terms: Terms,
        params: &[HirScalar],
        outer: &Outer,
    ) -> Result<Lowered, SqlError> {
        let Terms {
            id,
            base,
            step,
            kind,
            types: own,
        } = terms;
        let distinct = kind == RecursionKind::Union;
        let mut types = outer.types.clone();
        types.extend(own);
        let base = self.relation(base, outer)?;
        let base = canonical_rows(base, distinct);
        let local = self.fresh();
        let are_exact = outer.types.iter().all(|of| !of.ty.needs_key_canonical());
        let working = WorkingTable {
            carried: are_exact.then(|| outer.keys.clone()),
            local,
            types: types.clone(),
            keys: references(params).map(|c| outer.columns[&c]).collect(),
            width: outer.arity(),
        };
        let shadowed = self.working.insert(id, working);
        let step = self.relation(step, outer);
        match shadowed {
            Some(shadowed) => self.working.insert(id, shadowed),
            None => self.working.remove(&id),
        };
        let mir = Mir::Recursive {
            id: local,
            base: Box::new(base.mir),
            step: Box::new(canonical_rows(step?, distinct).mir),
            kind,
            types: types.clone(),
        };
        Ok(Lowered { mir, types })
    }

    /// The rows found last, for each of the keys.
    pub(super) fn working(
        &mut self,
        id: u64,
        params: &[HirScalar],
        outer: &Outer,
    ) -> Result<Lowered, SqlError> {
        let Some(working) = self.working.get(&id) else {
            return Err(SqlError::new(
                SqlState::INTERNAL_ERROR,
                "a recursive query is read outside of its step",
            ));
        };
        let WorkingTable {
            local,
            types,
            keys,
            width,
            carried,
        } = working;
        let get = get_local(*local, types);
        if *width == 0 {
            return Ok(for_each_key(outer, get, types.clone()));
        }
        // Outside of the step's subqueries, each row has one of the keys already.
        if carried.as_ref() == Some(&outer.keys) {
            let (mir, types) = (get, types.clone());
            return Ok(Lowered { mir, types });
        }
        let (arity, own) = (outer.arity(), &types[*width..]);
        let mut equivalences = vec![];
        for (c, key) in references(params).zip(keys) {
            let column = outer.columns[&c];
            let (left, right) = (ScalarExpr::Column(column), ScalarExpr::Column(arity + key));
            equivalences.push(same_key(left, right, &outer.types[column], &types[*key]));
        }
        let joined = join(vec![outer.keys.clone(), get], equivalences);
        let outputs = (0..arity).chain(arity + width..arity + types.len());
        let mir = project(joined, outputs.collect());
        let mut all = outer.types.clone();
        all.extend(own.iter().cloned());
        Ok(Lowered { mir, types: all })
    }
}
