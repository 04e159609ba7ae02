//! A view as the matcher sees it.

use super::Mismatch;
use super::block::{Block, Hoisted};
use super::groups::Groups;
use crate::access::catalog::OptimizerCatalog;
use crate::mir_mfp::select;
use crate::optimize::select::calls_routine;
use crate::transform::inline_views::{KeepViews, inline_views};
use plan::mir::Id;
use plan::{Mir, ScalarExpr};
use planner::mir::{bind_settings, visit_scalars};
use repr::{ClusterId, FormatCtx, GlobalId};
use std::collections::BTreeSet;

/// The most operators of a view that is compared.
const OPERATORS_MAX: usize = 1_000;

/// It is valid for one version of the catalog, and for all sessions.
#[derive(Debug)]
pub struct Description {
    id: GlobalId,
    /// Reads the view's rows.
    rows: Mir,
    plan: Hoisted,
    block: Block,
    /// The aggregation, if that is the only input of `block`.
    groups: Option<Groups>,
    is_grouped: bool,
    /// The columns with which the keys of its arrangements begin.
    searchable: BTreeSet<usize>,
}

impl Description {
    /// Describes the view `id`, which `cluster` maintains as `definition` says.
    ///
    /// # Errors
    /// If the view can answer no query.
    pub fn new(
        id: GlobalId,
        definition: Mir,
        catalog: &dyn OptimizerCatalog,
        cluster: ClusterId,
    ) -> Result<Description, Mismatch> {
        let own = (0..catalog.view_arity(id).unwrap_or(definition.arity())).map(ScalarExpr::Column);
        let definition = select(definition, own.collect());
        let inlined = inline_views(definition, catalog, KeepViews::Everything { cluster });
        let (mut mir, _) = inlined.map_err(|_| Mismatch::TooLarge)?;
        bind_settings(&mut mir, &FormatCtx::default());
        let (mut operators, mut is_volatile, mut is_grouped) = (0, false, false);
        mir.visit(&mut |node| {
            operators += 1;
            is_grouped |= matches!(node, Mir::Reduce { aggregates, .. } if !aggregates.is_empty());
            visit_scalars(node, &mut |root| {
                is_volatile |= calls_routine(root);
                root.visit(&mut |e| is_volatile |= matches!(e, ScalarExpr::Unmaterializable(_)));
            });
        });
        if is_volatile {
            return Err(Mismatch::Volatile);
        }
        let rows = Mir::Get {
            id: Id::Global(id),
            types: mir.types(),
            keys: mir.keys(),
        };
        let plan = Hoisted::new(mir);
        let block = Block::of(plan.root(), &plan).filter(|_| operators <= OPERATORS_MAX);
        let block = block.ok_or(Mismatch::TooLarge)?;
        let groups = match &block.inputs[..] {
            [only] => Groups::of(&only.plan, &plan),
            _ => None,
        };
        let arrangements = catalog.arrangements(id).into_iter();
        let first_parts = arrangements.filter_map(|of| of.key.into_iter().next());
        Ok(Description {
            id,
            rows,
            is_grouped: is_grouped || groups.is_some(),
            plan,
            block,
            groups,
            searchable: first_parts.flat_map(|part| part.support()).collect(),
        })
    }

    pub fn id(&self) -> GlobalId {
        self.id
    }

    pub(super) fn rows(&self) -> &Mir {
        &self.rows
    }

    pub(super) fn plan(&self) -> &Hoisted {
        &self.plan
    }

    pub(super) fn block(&self) -> &Block {
        &self.block
    }

    pub(super) fn groups(&self) -> Option<&Groups> {
        self.groups.as_ref()
    }

    pub(super) fn is_grouped(&self) -> bool {
        self.is_grouped
    }

    pub(super) fn is_searchable_by(&self, column: usize) -> bool {
        self.searchable.contains(&column)
    }
}
