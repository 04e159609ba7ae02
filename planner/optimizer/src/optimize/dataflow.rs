//! Dataflows: what is exported, and the plan that computes it.

use crate::access::catalog::{CreatedBefore, OptimizerCatalog};
use crate::access::lookup::LookupKeys;
use crate::lower_lir::{Imports, Time, canonical_as, canonical_key, lower};
use crate::transform::fixpoints::fixpoints;
use crate::transform::inline_views::{KeepViews, inline_views};
use crate::transform::join_implementation::join_implementation;
use crate::transform::pipeline::{Optimized, optimize_maintained};
use crate::transform::range_joins::range_joins;
use crate::transform::temporal::temporal_filters;
use crate::transform::{Maintenance, Zone};
use plan::guard::without_panic;
use plan::lir::{Dataflow, Export, ExportKind, Node, nests_within_limit};
use plan::mir::Id;
use plan::{Mir, ScalarExpr};
use planner::mir::level::{not_yet, scalar_at_level};
use repr::{ClusterId, ColumnType, Feature, GlobalId, Level, ShardId, SqlError, SqlState};
use std::collections::BTreeSet;

/// The export that a dataflow is built for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExportSpec {
    /// A materialized view: arranged by `preferred_key`, else by its shortest unique key, else by
    /// all columns that are cheap to compare.
    MaterializedView {
        id: GlobalId,
        types: Vec<ColumnType>,
        preferred_key: Option<Vec<usize>>,
    },
    /// An index: the relation's rows arranged by `key`.
    Index {
        id: GlobalId,
        on: GlobalId,
        key: Vec<ScalarExpr>,
        types: Vec<ColumnType>,
    },
    /// Changes sent to a client.
    Subscribe {
        id: GlobalId,
        types: Vec<ColumnType>,
        with_snapshot: bool,
    },
    /// A one-shot query; read as a whole.
    Transient {
        id: GlobalId,
        types: Vec<ColumnType>,
    },
}

/// A planned dataflow and what the catalog keeps about it.
#[derive(Clone, Debug, PartialEq)]
pub struct DataflowExec {
    pub dataflow: Dataflow,
    /// Columns that the result is arranged by; of no meaning for an index.
    pub arranged_by: Vec<usize>,
    /// Column sets that are unique in the result.
    pub unique_keys: Vec<Vec<usize>>,
    /// Base shards, transitively: through imported indexes too.
    pub shards: BTreeSet<ShardId>,
    /// All objects that the plan reads or was made from: views, tables, imported indexes.
    pub depends_on: BTreeSet<GlobalId>,
    pub cluster: ClusterId,
    /// Lookups that wait for parameters, in one-shot queries.
    pub(crate) late: Vec<LookupKeys>,
}

/// Plans a maintained dataflow.
///
/// # Errors
/// If a view's definition cannot be planned, or the query cannot be maintained (system relations,
/// the time outside of comparisons).
pub fn optimize_dataflow(
    name: &str,
    mir: Mir,
    export: &ExportSpec,
    catalog: &dyn OptimizerCatalog,
    cluster: ClusterId,
) -> Result<DataflowExec, SqlError> {
    without_panic(|| plan_dataflow(name, mir, export, catalog, cluster))
}

fn plan_dataflow(
    name: &str,
    mir: Mir,
    export: &ExportSpec,
    catalog: &dyn OptimizerCatalog,
    cluster: ClusterId,
) -> Result<DataflowExec, SqlError> {
    let before = CreatedBefore {
        catalog,
        id: export.id(),
    };
    let catalog: &dyn OptimizerCatalog = match export {
        ExportSpec::MaterializedView { .. } | ExportSpec::Index { .. } => &before,
        ExportSpec::Subscribe { .. } | ExportSpec::Transient { .. } => catalog,
    };
    let export = &export.at_level(catalog.level())?;
    let (mir, inlined) = inline_views(mir, catalog, KeepViews::In { cluster })?;
    let optimized = rewritten(mir, export.zone(), catalog)?;
    let (keys, mir) = (optimized.keys(), optimized.mir);
    if let Some(id) = mir
        .depends_on()
        .into_iter()
        .find(|id| catalog.is_builtin(*id))
    {
        let name = match planner::builtin::by_id(id) {
            Some(relation) => format!("{}.{}", relation.schema, relation.name),
            None => catalog.name(id),
        };
        let action = match export {
            ExportSpec::Subscribe { .. } => "subscribe to",
            ExportSpec::MaterializedView { .. }
            | ExportSpec::Index { .. }
            | ExportSpec::Transient { .. } => "maintain a query over",
        };
        let message = format!("cannot {action} the system relation \"{name}\"");
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
            .with_hint("Its rows are computed when it is read. Repeat a SELECT instead."));
    }
    let mut exec = build(name.to_owned(), mir, export, catalog, cluster, keys)?;
    exec.depends_on.extend(inlined);
    Ok(exec)
}

/// Applies the rewrites for a maintained plan.
pub(crate) fn rewritten(
    mir: Mir,
    zone: Zone,
    catalog: &dyn OptimizerCatalog,
) -> Result<Optimized, SqlError> {
    let maintenance = Maintenance {
        level: catalog.level(),
        zone,
        rows: &|id| catalog.rows(id),
    };
    optimize_maintained(mir, &maintenance, || catalog.check())
}

/// The collections that can be imported in one CLUSTER.
struct ClusterImports<'a> {
    catalog: &'a dyn OptimizerCatalog,
    cluster: ClusterId,
}

impl Imports for ClusterImports<'_> {
    fn arrangements(&self, id: GlobalId) -> Vec<(GlobalId, Vec<ScalarExpr>)> {
        let mut found = self.catalog.arrangements(id);
        found.retain(|a| a.cluster == self.cluster);
        found.into_iter().map(|a| (a.export, a.key)).collect()
    }

    fn source(&self, id: GlobalId) -> Option<(ShardId, Vec<ColumnType>)> {
        self.catalog
            .stored(id)
            .map(|stored| (stored.shard, stored.types))
    }
}

/// Chooses join implementations and lowers an optimized plan.
pub(crate) fn build(
    name: String,
    mut mir: Mir,
    export: &ExportSpec,
    catalog: &dyn OptimizerCatalog,
    cluster: ClusterId,
    unique_keys: Vec<Vec<usize>>,
) -> Result<DataflowExec, SqlError> {
    let imports = ClusterImports { catalog, cluster };
    let types = mir.types();
    let reads = mir.depends_on();
    if mir.is_recursive() {
        if !catalog.level().has(Feature::MaintainedRecursion) {
            return Err(not_yet("WITH RECURSIVE in a maintained view or SUBSCRIBE"));
        }
        fixpoints(&mut mir)?;
    }
    if export.time() == Time::Moving && catalog.level().has(Feature::NowInViews) {
        temporal_filters(&mut mir, export.zone(), catalog.level())?;
    }
    let mir = implement_joins(mir, &imports, export.time() == Time::Moving)?;
    catalog.check()?;
    let lowered = lower(mir, &imports, export.time())?;
    let arranged_by = export.arranged_by(&types, &unique_keys);
    let (node, kind) = export.exported(lowered.node, &arranged_by, &types);
    let id = Id::Global(export.id());
    let mut depends_on = reads.clone();
    depends_on.extend(lowered.indexes.keys());
    let dataflow = Dataflow {
        name,
        sources: lowered.sources,
        indexes: lowered.indexes,
        objects: vec![(id, node)],
        exports: vec![Export {
            id: export.id(),
            from: id,
            kind,
        }],
        as_of: None,
        until: None,
    };
    if !nests_within_limit(&dataflow) {
        return Err(SqlError::too_complex());
    }
    let shards = reads.iter().flat_map(|id| catalog.shards(*id)).collect();
    Ok(DataflowExec {
        dataflow,
        arranged_by,
        unique_keys,
        shards,
        depends_on,
        cluster,
        late: lowered.late,
    })
}

fn implement_joins(
    mut mir: Mir,
    imports: &ClusterImports<'_>,
    is_maintained: bool,
) -> Result<Mir, SqlError> {
    if is_maintained && imports.catalog.level().has(Feature::RangeJoins) {
        mir = range_joins(mir);
    }
    let keys = |id| {
        imports
            .arrangements(id)
            .into_iter()
            .map(|(_, key)| key)
            .collect()
    };
    join_implementation(mir, &keys, &|| imports.catalog.check())
}

/// The plan with its joins implemented as they would be in this CLUSTER.
pub(crate) fn implemented(
    mir: Mir,
    catalog: &dyn OptimizerCatalog,
    cluster: ClusterId,
    is_maintained: bool,
) -> Result<Mir, SqlError> {
    implement_joins(mir, &ClusterImports { catalog, cluster }, is_maintained)
}

impl ExportSpec {
    pub fn id(&self) -> GlobalId {
        match self {
            ExportSpec::MaterializedView { id, .. }
            | ExportSpec::Index { id, .. }
            | ExportSpec::Subscribe { id, .. }
            | ExportSpec::Transient { id, .. } => *id,
        }
    }

    /// The same in terms of what every node understands.
    fn at_level(&self, level: Level) -> Result<ExportSpec, SqlError> {
        let mut export = self.clone();
        if let ExportSpec::Index { key, .. } = &mut export {
            for expr in key {
                scalar_at_level(expr, level)?;
            }
        }
        Ok(export)
    }

    fn time(&self) -> Time {
        match self {
            ExportSpec::Transient { .. } => Time::Fixed,
            ExportSpec::MaterializedView { .. }
            | ExportSpec::Index { .. }
            | ExportSpec::Subscribe { .. } => Time::Moving,
        }
    }

    fn zone(&self) -> Zone {
        match self {
            ExportSpec::MaterializedView { .. } | ExportSpec::Index { .. } => Zone::Utc,
            ExportSpec::Subscribe { .. } | ExportSpec::Transient { .. } => Zone::Session,
        }
    }

    /// The columns of a materialized view's own arrangement.
    fn arranged_by(&self, types: &[ColumnType], unique_keys: &[Vec<usize>]) -> Vec<usize> {
        let all = || (0..types.len()).collect();
        match self {
            ExportSpec::MaterializedView {
                preferred_key: Some(key),
                ..
            } => key.clone(),
            ExportSpec::MaterializedView {
                preferred_key: None,
                ..
            } => unique_keys
                .first()
                .cloned()
                .unwrap_or_else(|| compact_key(types)),
            ExportSpec::Index { .. } | ExportSpec::Subscribe { .. } => all(),
            ExportSpec::Transient { .. } => compact_key(types),
        }
    }

    /// The object as it is exported.
    fn exported(
        &self,
        node: Node,
        arranged_by: &[usize],
        types: &[ColumnType],
    ) -> (Node, ExportKind) {
        let columns = || {
            arranged_by
                .iter()
                .map(|c| ScalarExpr::Column(*c))
                .collect::<Vec<_>>()
        };
        match self {
            ExportSpec::MaterializedView {
                types: declared, ..
            } => arranged(node, &columns(), types, declared),
            ExportSpec::Index {
                key,
                types: declared,
                ..
            } => arranged(node, key, types, declared),
            ExportSpec::Transient {
                types: declared, ..
            } => arranged(node, &columns(), types, declared),
            ExportSpec::Subscribe {
                types,
                with_snapshot,
                ..
            } => (
                node,
                ExportKind::Subscribe {
                    types: types.clone(),
                    with_snapshot: *with_snapshot,
                },
            ),
        }
    }
}

/// All columns but those that an arrangement would have to keep twice: as canonical key and as they
/// are.
fn compact_key(types: &[ColumnType]) -> Vec<usize> {
    let plain: Vec<usize> = (0..types.len())
        .filter(|c| canonical_as(&types[*c].ty).is_none())
        .collect();
    if plain.is_empty() {
        (0..types.len()).collect()
    } else {
        plain
    }
}

fn arranged(
    node: Node,
    key: &[ScalarExpr],
    types: &[ColumnType],
    declared: &[ColumnType],
) -> (Node, ExportKind) {
    let key = canonical_key(key, declared);
    let node = Node::ArrangeBy {
        input: Box::new(node),
        keys: vec![key.clone()],
        arity: types.len(),
    };
    (
        node,
        ExportKind::Index {
            key,
            types: declared.to_vec(),
        },
    )
}
