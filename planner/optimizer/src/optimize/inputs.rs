//! The indexes through which a query may read its relations. They are part of the cached plan, and
//! each execution chooses among them by cost.

use crate::access::catalog::{Arrangement, OptimizerCatalog, StoredRelation, TableIndexDef};
use crate::lower_lir::canonical_key;
use plan::mir::Id;
use plan::{Mir, ScalarExpr};
use planner::mir::visit_scalars;
use repr::{ColumnType, GlobalId};
use std::collections::BTreeMap;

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
