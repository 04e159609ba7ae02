//! EXPLAIN of a materialized view or an index: its plan, its costly operators, and the indexes that
//! would share its arrangements.

use catalog::{Catalog, Item};
use ddl::arrangement::ArrangementPolicy;
use executor::prepare::compile::{ViewDefinitions, plan_check};
use introspection::dataflows::{CatalogNames, costs, stored_dataflow};
use node::cost::Cost;
use optimizer::optimize::{
    CatalogOracle, ExportSpec, SharedIndex, Zone, explain_optimized, optimize_dataflow,
    shared_indexes,
};
use plan::explain::PlanText;
use plan::mir::Id;
use plan::{Dataflow, Mir};
use planner::Plan;
use planner::mir::time::{logical_now, replace_now};
use planner::plans::{CreateDataflowPlan, CreateIndexPlan, DdlPlan};
use repr::error::Result;
use repr::{ClusterId, ColumnType, SqlError};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use std::collections::BTreeSet;
use std::fmt::Write;
use syntax::ast::ExplainStage;
use syntax::name::quote;

/// An object with a dataflow, which exists or would be created.
#[derive(Clone, Copy)]
pub(super) enum DataflowObject<'p> {
    View(&'p CreateDataflowPlan),
    Index(&'p CreateIndexPlan),
}

impl<'p> DataflowObject<'p> {
    pub fn of(plan: &'p Plan) -> Option<DataflowObject<'p>> {
        if let Plan::Ddl(DdlPlan::CreateMaterializedView(create)) = plan {
            Some(DataflowObject::View(create))
        } else if let Plan::Ddl(DdlPlan::CreateIndex(create)) = plan {
            Some(DataflowObject::Index(create))
        } else {
            None
        }
    }

    pub fn item(self) -> &'p Item {
        match self {
            DataflowObject::View(create) => &create.item,
            DataflowObject::Index(create) => &create.item,
        }
    }

    /// The optimized or the physical plan. The latter is the stored one if the object exists.
    pub fn explain(
        self,
        attempt: &Attempt<'_>,
        stage: ExplainStage,
        point: &ReadPoint,
    ) -> Result<String> {
        let (catalog, item) = (
            &**attempt.txn.snapshot().view(point).0.catalog(),
            self.item(),
        );
        let cluster = item.cluster();
        let cluster = cluster.ok_or_else(|| SqlError::internal("the object has no cluster"))?;
        let (definitions, check) = (ViewDefinitions::default(), plan_check(attempt.cancel));
        let (mir, export) = self.query(catalog);
        let shard_rows = |id| attempt.txn.snapshot().view(point).0.shard_rows(id);
        let plan = |catalog: &Catalog| {
            let oracle = oracle_for(item, catalog, &definitions, &check, &shard_rows);
            optimize_dataflow(&item.name, mir.clone(), &export, &oracle, cluster)
                .map(|e| e.dataflow)
        };
        let (mut catalog, stored) = (catalog.clone(), stored_dataflow(item));
        if stored.is_none() {
            let policy =
                ArrangementPolicy::new(attempt.adapter, attempt.txn.snapshot().view(point).0);
            policy.arrange_for(&mut catalog, item, &plan)?;
        }
        let catalog = &catalog;
        let oracle = oracle_for(item, catalog, &definitions, &check, &shard_rows);
        let dataflow = stored.map_or_else(|| plan(catalog), Ok);
        let mut text = if stage == ExplainStage::Physical {
            physical(catalog, &dataflow?, &|_| String::new())
        } else {
            let (mut mir, names) = (mir.clone(), CatalogNames(catalog));
            replace_now(&mut mir, &|| Some(logical_now()));
            let mut text = explain_optimized(mir, None, Some(Zone::Utc), &oracle, cluster, &names)?;
            // A query that cannot be maintained still has a logical plan.
            let Ok(dataflow) = dataflow else {
                return Ok(text);
            };
            for cost in costs(catalog, &dataflow)
                .into_values()
                .collect::<BTreeSet<Cost>>()
            {
                let _ = writeln!(text, "Slow: {}", cost.description());
            }
            text
        };
        // A plan that fails with other indexes, because it gets too large, is no reason to fail.
        let indexes = shared_indexes(&mir, &export, oracle, cluster).unwrap_or_default();
        attempt.cancel.check()?;
        if !indexes.is_empty() {
            text += "Views that are created after these indexes share their arrangements:\n";
        }
        for index in &indexes {
            text.extend(create_index(catalog, index, cluster));
        }
        Ok(text)
    }

    fn query(self, catalog: &Catalog) -> (Mir, ExportSpec) {
        match self {
            DataflowObject::View(create) => {
                let export = ExportSpec::MaterializedView {
                    id: create.item.id,
                    types: create.desc.types.clone(),
                    preferred_key: None,
                };
                (create.mir.clone(), export)
            }
            DataflowObject::Index(create) => {
                let columns = catalog.item(create.on).and_then(|on| on.columns());
                let columns = columns.unwrap_or_default().iter();
                let types = columns.map(|c| ColumnType::new(c.ty.clone(), c.nullable));
                let types: Vec<ColumnType> = types.collect();
                let mir = Mir::Get {
                    id: Id::Global(create.on),
                    types: types.clone(),
                    keys: vec![],
                };
                let export = ExportSpec::Index {
                    id: create.item.id,
                    on: create.on,
                    key: create.keys.clone(),
                    types,
                };
                (mir, export)
            }
        }
    }
}

/// The text of a dataflow, with a note for each operator and a mark at the costly ones.
pub(super) fn physical(
    catalog: &Catalog,
    dataflow: &Dataflow,
    note: &dyn Fn(usize) -> String,
) -> String {
    let costs = costs(catalog, dataflow);
    let text = PlanText::of_dataflow(dataflow, &CatalogNames(catalog));
    text.annotated(&|operator| match costs.get(&operator) {
        Some(cost) => format!("{} [slow: {}]", note(operator), cost.description()),
        None => note(operator),
    })
}

/// The line with the statement that creates the index.
fn create_index(catalog: &Catalog, index: &SharedIndex, cluster: ClusterId) -> Option<String> {
    let on = catalog.item(index.on)?;
    let columns = on.columns()?;
    let key: Vec<String> = index
        .columns
        .iter()
        .map(|c| quote(&columns[*c].name))
        .collect();
    Some(format!(
        "  CREATE INDEX IN CLUSTER {} ON {}.{} ({});\n",
        quote(&catalog.clusters.get(&cluster)?.name),
        quote(&catalog.schemas.get(&on.schema)?.name),
        quote(&on.name),
        key.join(", ")
    ))
}

/// The catalog as the stored plan of an object sees it.
fn oracle_for<'a>(
    item: &Item,
    catalog: &'a Catalog,
    definitions: &'a ViewDefinitions<'_>,
    check: optimizer::optimize::Check<'a>,
    shard_rows: &'a dyn Fn(repr::ShardId) -> u64,
) -> CatalogOracle<'a> {
    let mut oracle = CatalogOracle::new(catalog, definitions);
    (oracle.check, oracle.is_for_stored_plan) = (check, true);
    oracle.shard_rows = shard_rows;
    oracle.hidden.insert(item.id);
    oracle
}
