//! Replaces views by their definitions, so that the query and its views are optimized together.
//!
//! ```text
//! Filter id = 1 (v)     ->     Filter id = 1 (Join (a, b))      where v is Join (a, b)
//! ```
//!
//! A view has the rows of its definition, so either can be read. [`KeepViews`] says which
//! materialized and indexed views are read from their arrangements instead. Such a view is still
//! inlined if the query needs its sort keys, which arrangements lack.
//!
//! In a materialized or indexed view, and in the views below it, `now()` is the logical time,
//! whether its rows are read or computed again. Elsewhere it is [`OptimizerCatalog::now`].
//!
//! A view that reads another one twice doubles the plan, so a few dozen small definitions can
//! expand to millions of operators. The size is therefore computed and checked before anything is
//! replaced.

use crate::access::catalog::OptimizerCatalog;
use crate::mir_mfp::MirMfp;
use crate::transform::inline_lets::unique_locals;
use plan::mir::Id;
use plan::{Mir, ScalarExpr};
use planner::mir::bind_settings;
use planner::mir::level::at_level;
use planner::mir::time::{logical_now, replace_now};
use repr::{ClusterId, ColumnType, FormatCtx, GlobalId, SqlError, SqlState};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Operators of a plan after its views were replaced (54001 beyond). A plan without views may have
/// more: its size is that of its text.
const NODES_MAX: usize = 20_000;

/// Relations of one join (54000 beyond): the search for an order keeps sets of inputs as bits of a
/// word, with some left to itself.
pub const JOINED_MAX: usize = 60;

/// Which maintained relations are read as they are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeepViews {
    /// All materialized views, wherever they are maintained, and the views with an index in this
    /// CLUSTER.
    Everything { cluster: ClusterId },
    /// Materialized views and indexed views of this CLUSTER; others are computed from their
    /// definition.
    In { cluster: ClusterId },
    /// None.
    Nothing,
}

/// The plan over tables, sources, system relations and kept materialized views, and the views that
/// were inlined. It names the functions of the catalog's level.
///
/// # Errors
/// If a view's definition cannot be planned, or the plan would be too large: 54000, 54001.
pub fn inline_views(
    mir: Mir,
    catalog: &dyn OptimizerCatalog,
    keep: KeepViews,
) -> Result<(Mir, BTreeSet<GlobalId>), SqlError> {
    let mut inliner = Inliner::new(catalog, keep);
    let size = inliner.size(&mir)?;
    if size.nodes > NODES_MAX && !inliner.sizes.is_empty() {
        return Err(SqlError::too_complex().with_detail(format!(
            "With its views replaced by their definitions the statement has more than {NODES_MAX} operators."
        )));
    }
    let mut mir = mir;
    unique_locals(&mut mir, &mut inliner.next_local);
    inliner.inline(&mut mir)?;
    replace_now(&mut mir, &|| catalog.now());
    at_level(&mut mir, catalog.level())?;
    Ok((mir, inliner.inlined))
}

/// The operators of a plan once its views are replaced; none if they cannot be: whoever replaces
/// them finds out why.
pub fn expanded_size(mir: &Mir, catalog: &dyn OptimizerCatalog, keep: KeepViews) -> usize {
    let size = Inliner::new(catalog, keep).size(mir);
    size.map_or(0, |size| size.nodes)
}

/// How large a plan is once its views are replaced.
#[derive(Clone, Copy)]
struct Size {
    nodes: usize,
    /// The inputs that it brings into a join above it, at least: see [`join_fusion`].
    ///
    /// [`join_fusion`]: crate::transform::join_fusion
    joined: usize,
}

impl Size {
    const LEAF: Size = Size {
        nodes: 1,
        joined: 1,
    };
}

struct Inliner<'a> {
    catalog: &'a dyn OptimizerCatalog,
    keep: KeepViews,
    next_local: u64,
    inlined: BTreeSet<GlobalId>,
    /// The sizes of the inlined views.
    sizes: BTreeMap<(GlobalId, bool), Size>,
    /// Whether the plan at hand is a part of a materialized view.
    is_maintained: bool,
}

impl<'a> Inliner<'a> {
    fn new(catalog: &'a dyn OptimizerCatalog, keep: KeepViews) -> Self {
        Inliner {
            catalog,
            keep,
            next_local: 0,
            inlined: BTreeSet::new(),
            sizes: BTreeMap::new(),
            is_maintained: false,
        }
    }

    fn size(&mut self, mir: &Mir) -> Result<Size, SqlError> {
        if let Mir::Get {
            id: Id::Global(id),
            types,
            ..
        } = mir
        {
            return self.relation_size(*id, types.len());
        }
        let mut nodes = 1usize;
        let mut joined = 0usize;
        for child in mir.children() {
            let size = self.size(child)?;
            nodes = nodes.saturating_add(size.nodes);
            joined = joined.saturating_add(size.joined);
        }
        let joined = match mir {
            Mir::Join { .. } if joined > JOINED_MAX => return Err(too_many_joined()),
            Mir::Join { .. } | Mir::Map { .. } | Mir::Filter { .. } | Mir::Project { .. } => joined,
            // A constant may be the neutral input, which disappears.
            Mir::Constant { .. } => 0,
            Mir::Get { .. }
            | Mir::Let { .. }
            | Mir::FlatMap { .. }
            | Mir::Reduce { .. }
            | Mir::TopK { .. }
            | Mir::Negate { .. }
            | Mir::Threshold { .. }
            | Mir::Union { .. }
            | Mir::ArrangeBy { .. }
            | Mir::Barrier { .. }
            | Mir::Recursive { .. }
            | Mir::Window { .. } => 1,
        };
        Ok(Size { nodes, joined })
    }

    fn relation_size(&mut self, id: GlobalId, arity: usize) -> Result<Size, SqlError> {
        if let Some(size) = self.sizes.get(&(id, self.is_maintained)) {
            return Ok(*size);
        }
        self.catalog.check()?;
        let Some(definition) = self.definition(id, arity)? else {
            return Ok(Size::LEAF);
        };
        let size = self.inside(id, |inliner| inliner.size(&definition))?;
        self.sizes.insert((id, self.is_maintained), size);
        Ok(size)
    }

    fn inline(&mut self, mir: &mut Mir) -> Result<(), SqlError> {
        if let Mir::Get {
            id: Id::Global(id),
            types,
            ..
        } = mir
        {
            let id = *id;
            if let Some(definition) = self.definition(id, types.len())? {
                let definition = Mir::clone(&definition);
                *mir = match self.catalog.view_arity(id) {
                    Some(own) => with_sort_keys(definition, own, types),
                    None => definition,
                };
                self.inlined.insert(id);
                unique_locals(mir, &mut self.next_local);
                self.inside(id, |inliner| inliner.inline(mir))?;
                // The view's rows must be the same in every session, whether they are maintained or
                // recomputed.
                if self.catalog.has_kept_rows(id) {
                    bind_settings(mir, &FormatCtx::default());
                    replace_now(mir, &|| Some(logical_now()));
                }
                if self.catalog.is_shielded(id) {
                    *mir = Mir::Barrier {
                        input: Box::new(mir.take()),
                    };
                }
            }
            return Ok(());
        }
        mir.children_mut()
            .into_iter()
            .try_for_each(|child| self.inline(child))
    }

    /// Runs `work` on the definition of a view.
    fn inside<T>(&mut self, view: GlobalId, work: impl FnOnce(&mut Self) -> T) -> T {
        let outside = self.is_maintained;
        self.is_maintained |= self.catalog.maintained_by(view).is_some();
        let result = work(self);
        self.is_maintained = outside;
        result
    }

    /// The definition to inline for a relation, of which `arity` columns are read.
    fn definition(&self, id: GlobalId, arity: usize) -> Result<Option<Arc<Mir>>, SqlError> {
        let indexed_in = |cluster| {
            self.catalog
                .arrangements(id)
                .iter()
                .any(|a| a.cluster == cluster)
        };
        let kept = match (self.keep, self.catalog.maintained_by(id)) {
            (KeepViews::Nothing, _) => false,
            // A view that the transaction has created or changed gets its arrangement at COMMIT.
            (KeepViews::Everything { .. }, Some(_)) => !self.catalog.arrangements(id).is_empty(),
            (KeepViews::Everything { cluster } | KeepViews::In { cluster }, _) => {
                indexed_in(cluster)
            }
        };
        // Rows that are kept lack the sort keys.
        if kept && self.catalog.view_arity(id).is_none_or(|own| arity <= own) {
            return Ok(None);
        }
        if self.is_maintained || self.catalog.maintained_by(id).is_some() {
            return self.catalog.maintained_definition(id).transpose();
        }
        self.catalog.definition(id).transpose()
    }
}

/// The `own` columns of a view's definition, then the sort keys among the `wanted` columns. A key
/// is NULL if the definition has none of its type: the reader has followed the order through fewer
/// views than the definition.
fn with_sort_keys(definition: Mir, own: usize, wanted: &[ColumnType]) -> Mir {
    if definition.arity() == own && wanted.len() == own {
        return definition;
    }
    let types = definition.types();
    let keys = wanted.iter().enumerate().skip(own).map(|(c, wanted)| {
        if types.get(c).is_some_and(|ty| ty.ty.same_base(&wanted.ty)) {
            ScalarExpr::Column(c)
        } else {
            ScalarExpr::null(wanted.ty.clone())
        }
    });
    let mut block = MirMfp::identity(types.len());
    block.map(keys.collect());
    let outputs = (0..own).chain(types.len()..block.projection.len());
    block.project(&outputs.collect::<Vec<_>>());
    block.into_mir(definition)
}

/// 54000: a join of more relations than the search for an order can take.
pub(crate) fn too_many_joined() -> SqlError {
    SqlError::new(
        SqlState::PROGRAM_LIMIT_EXCEEDED,
        format!("a query can join at most {JOINED_MAX} relations at once"),
    )
}
