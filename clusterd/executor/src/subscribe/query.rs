//! The dataflow of a subscription.

use crate::prepare::compile::ViewDefinitions;
use catalog::Catalog;
use optimizer::optimize::{CatalogOracle, DataflowExec, ExportSpec, optimize_dataflow};
use plan::{Dataflow, Mir};
use repr::error::Result;
use repr::{ClusterId, GlobalId, ShardId, Timestamp};
use session::adapter::Adapter;
use session::adapter::read_point::ReadPoint;
use std::collections::BTreeSet;

/// The query of a subscription.
pub struct Query {
    pub mir: Mir,
    pub export: ExportSpec,
    pub cluster: ClusterId,
    /// Arrangements that must not be read.
    pub skipped: BTreeSet<GlobalId>,
    /// Views that are computed from their inputs, because they hold errors.
    pub failed_views: BTreeSet<GlobalId>,
    /// Whether the subscription begins at a time at which the catalog's constraints may not hold.
    pub any_time: bool,
    /// Whether the subscription ends by the time of the catalog, so that no later change concerns
    /// it.
    pub is_past: bool,
}

pub struct Planned {
    pub exec: DataflowExec,
    /// If it reads tables only in case a constraint is dropped: its rows are the same from this
    /// time up to that of the catalog.
    constant_since: Option<Timestamp>,
}

impl Planned {
    /// The time at which the dataflow of a subscription as of `as_of` begins. A constant view
    /// retains its history without that of its tables. Its rows were the present ones then.
    pub fn begin(&self, as_of: Timestamp, point: &ReadPoint) -> Timestamp {
        let is_kept = |shard: &ShardId| {
            point
                .state
                .since(*shard)
                .is_some_and(|since| since <= as_of)
        };
        match self.constant_since {
            Some(since) if since <= as_of && !self.exec.shards.iter().all(is_kept) => {
                as_of.max(point.ts)
            }
            Some(_) | None => as_of,
        }
    }
}

impl Query {
    /// The query must read only tables and maintained views. `catalog` may be older than the
    /// node's.
    pub fn plan(self, catalog: &Catalog, adapter: &Adapter) -> Result<Planned> {
        let (state, built) = (
            adapter.env().storage().view(),
            adapter.clusters().built_indexes(),
        );
        let shard_rows = |id| state.shard_rows(id);
        self.plan_with(catalog, &|query| {
            let definitions = ViewDefinitions::maintained(query.any_time);
            let mut oracle = CatalogOracle::new(catalog, &definitions);
            (oracle.built, oracle.shard_rows) = (Some(&built.indexes), &shard_rows);
            query.optimize(oracle)
        })
    }

    /// A dataflow that reads no table is complete at once, which tells the client that the rows
    /// never change. That is wrong if they are constant only because of a constraint, which can be
    /// dropped. Then the dataflow reads the tables after all.
    fn plan_with(
        mut self,
        catalog: &Catalog,
        optimize: &dyn Fn(&Query) -> Result<DataflowExec>,
    ) -> Result<Planned> {
        let exec = optimize(&self)?;
        let names_relations = !self.mir.depends_on().is_empty();
        let mut is_done = self.is_past || !names_relations || !is_constant(&exec.dataflow, catalog);
        let mut imports: Vec<GlobalId> = exec.dataflow.indexes.keys().copied().collect();
        let created = imports
            .iter()
            .filter_map(|id| Some(catalog.item(*id)?.plan()?.as_of));
        let constant_since = created.max();
        // Each round replaces constant arrangements by their definitions, which may read others.
        while !is_done {
            forget_constraints(&mut self.mir);
            self.any_time = true;
            self.skipped.extend(imports);
            let exec = optimize(&self)?;
            if !is_constant(&exec.dataflow, catalog) {
                return Ok(Planned {
                    exec,
                    constant_since,
                });
            }
            imports = exec.dataflow.indexes.keys().copied().collect();
            is_done = imports.iter().all(|id| self.skipped.contains(id));
        }
        Ok(Planned {
            exec,
            constant_since: None,
        })
    }

    fn optimize(&self, mut oracle: CatalogOracle<'_>) -> Result<DataflowExec> {
        oracle.skipped = &self.skipped | &self.failed_views;
        oracle.shielded.clone_from(&self.failed_views);
        let name = format!("subscribe {}", self.export.id());
        let mir = self.mir.clone();
        optimize_dataflow(&name, mir, &self.export, &oracle, self.cluster)
    }
}

/// Takes NOT NULL and keys from the relations of a query.
pub(super) fn forget_constraints(query: &mut Mir) {
    query.visit_mut_post(&mut |node| {
        if let Mir::Get { types, keys, .. } = node {
            types.iter_mut().for_each(|ty| ty.nullable = true);
            keys.clear();
        }
    });
}

/// Whether a dataflow reads no table, neither itself nor through the arrangements that it imports.
pub(super) fn is_constant(dataflow: &Dataflow, catalog: &Catalog) -> bool {
    let mut waiting: Vec<GlobalId> = dataflow.indexes.keys().copied().collect();
    let mut seen = BTreeSet::new();
    let mut reads_tables = !dataflow.sources.is_empty();
    while !reads_tables && let Some(id) = waiting.pop() {
        let plan = catalog.item(id).and_then(|item| item.plan());
        let Some(Ok(import)) = plan.map(|plan| Dataflow::from_bytes(&plan.bytes)) else {
            return false;
        };
        reads_tables = !import.sources.is_empty();
        waiting.extend(import.indexes.into_keys().filter(|id| seen.insert(*id)));
    }
    !reads_tables
}
