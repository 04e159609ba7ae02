//! The indexes through which a query may read its relations. They are part of the cached plan, and
//! each execution chooses among them by cost.

use crate::access::catalog::{Arrangement, OptimizerCatalog, StoredRelation, TableIndexDef};
use crate::access::extract::{KeyForm, lookup_keys};
use crate::access::lookup::LookupKeys;
use crate::lower_lir::canonical_key;
use crate::mir_mfp::MirMfp;
use plan::mir::Id;
use plan::{Mfp, Mir, ScalarExpr};
use planner::mir::time::reads_time;
use planner::mir::visit_scalars;
use repr::{ColumnType, GlobalId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The tables, sources and maintained views that a query reads.
pub type QueryInputs = BTreeMap<GlobalId, QueryInput>;

/// The ways to read one relation.
#[derive(Clone, Debug, PartialEq)]
pub struct QueryInput {
    /// `None` for a view, whose rows only its arrangements have.
    pub stored: Option<StoredRelation>,
    pub table_indexes: Vec<TableIndexDef>,
    /// Their keys are in canonical form, as they are arranged.
    pub arrangements: Vec<Arrangement>,
    pub lookup: Option<IndexLookup>,
}

/// The whole query as a lookup of one key in an index of its table. If that key has few rows, a
/// choice by cost would take longer than reading them.
#[derive(Clone, Debug, PartialEq)]
pub struct IndexLookup {
    pub index: TableIndexDef,
    pub key: LookupKeys,
    pub mfp: Arc<Mfp>,
}

impl IndexLookup {
    /// By the longest key that the query gives values for.
    fn of(mir: &Mir, indexes: &[TableIndexDef], types: &[ColumnType]) -> Option<IndexLookup> {
        if indexes.is_empty() || !matches!(Mfp::base_of(mir), Mir::Get { .. }) || reads_time(mir) {
            return None;
        }
        let (mut block, _) = MirMfp::extract(mir.clone());
        block.normalize();
        let is_exact =
            |part: &ScalarExpr| !part.typ(types).ty.without_typmod().needs_key_canonical();
        let exact = indexes.iter().filter(|of| of.key.iter().all(is_exact));
        let found = exact.filter_map(|index| {
            let (key, rest) = lookup_keys(&block, &index.key, types, KeyForm::Arranged)?;
            (key.count() == Some(1)).then_some((index, key, rest))
        });
        let (index, key, rest) = found.max_by_key(|(index, ..)| index.key.len())?;
        let (index, mfp) = (index.clone(), super::select::mfp(rest));
        Some(IndexLookup { index, key, mfp })
    }
}

/// `arrangements` gives those of a relation that the query may read.
pub(crate) fn query_inputs(
    mir: &Mir,
    catalog: &dyn OptimizerCatalog,
    arrangements: &dyn Fn(GlobalId) -> Vec<Arrangement>,
) -> QueryInputs {
    let mut types: BTreeMap<GlobalId, &[ColumnType]> = BTreeMap::new();
    mir.visit(&mut |node| {
        if let Mir::Get {
            id: Id::Global(id),
            types: of_get,
            ..
        } = node
            && !catalog.is_builtin(*id)
        {
            types.insert(*id, of_get);
        }
    });
    let input = |(id, types): (GlobalId, &[ColumnType])| {
        let (stored, table_indexes) = (catalog.stored(id), catalog.table_indexes(id));
        let mut arrangements = arrangements(id);
        // The query waits for each arrangement, so a table's are left out unless they add something.
        arrangements.retain(|of| {
            let in_table = table_indexes.iter().find(|index| index.id == of.export);
            let is_used = |part: &ScalarExpr| match part.as_column() {
                Some(_) => in_table.is_none() && !matches!(mir, Mir::Get { .. }),
                None => in_table.is_none_or(|index| !index.is_computed) && computes(mir, part),
            };
            stored.is_none() || of.key.iter().any(is_used)
        });
        for arrangement in &mut arrangements {
            arrangement.key = canonical_key(&arrangement.key, types);
        }
        let input = QueryInput {
            lookup: IndexLookup::of(mir, &table_indexes, types),
            stored,
            table_indexes,
            arrangements,
        };
        (id, input)
    };
    types.into_iter().map(input).collect()
}

/// Whether the plan calls the outermost function of a key's part, on whatever arguments.
fn computes(mir: &Mir, part: &ScalarExpr) -> bool {
    let wanted = match part {
        ScalarExpr::Call { func, .. } => func,
        ScalarExpr::If { then, .. } => return computes(mir, then),
        ScalarExpr::Column(_)
        | ScalarExpr::Literal(..)
        | ScalarExpr::Param(..)
        | ScalarExpr::Unmaterializable(_) => return false,
    };
    let mut found = false;
    mir.visit(&mut |node| {
        visit_scalars(node, &mut |root| {
            root.visit(&mut |e| {
                found |= matches!(e, ScalarExpr::Call { func, .. } if func == wanted);
            });
        });
    });
    found
}
