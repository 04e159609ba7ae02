//! System relations about the dataflows of materialized views and indexes.

use super::node::{maybe, number};
use crate::dataflows::{CatalogNames, costs, stored_dataflow};
use catalog::access::READ_ALL_STATS;
use catalog::{Catalog, Item, Subject};
use plan::explain::PlanText;
use plan::numbering::Numbering;
use planner::statement::rights::{Authorizer, Needs};
use repr::error::Result;
use repr::{Datum, GlobalId};
use session::Attempt;
use std::collections::BTreeMap;
use system_catalog::table::Table;

/// The operators of each stored plan.
pub(super) fn operators(attempt: &Attempt<'_>, catalog: &Catalog, table: &mut Table) -> Result<()> {
    for item in maintained(attempt, catalog) {
        attempt.cancel.check()?;
        let Some(dataflow) = stored_dataflow(item) else {
            continue;
        };
        let (id, costs) = (item.id.to_string(), costs(catalog, &dataflow));
        let numbering = Numbering::of_dataflow(&dataflow);
        let text = PlanText::of_dataflow(&dataflow, &CatalogNames(catalog));
        for operator in 0..numbering.count() {
            let warning = costs.get(&operator).map(|cost| cost.description());
            table.add(&[
                ("object_id", Datum::String(&id)),
                ("operator_id", int(operator)),
                (
                    "parent_id",
                    numbering.parent(operator).map_or(Datum::Null, int),
                ),
                ("operator", Datum::String(text.line(operator))),
                ("warning", warning.map_or(Datum::Null, Datum::String)),
            ]);
        }
    }
    Ok(())
}

/// The tables and arrangements that each stored plan reads.
pub(super) fn dependencies(attempt: &Attempt<'_>, catalog: &Catalog, table: &mut Table) {
    for item in maintained(attempt, catalog) {
        let Some(dataflow) = stored_dataflow(item) else {
            continue;
        };
        for read in dataflow.sources.keys().chain(dataflow.indexes.keys()) {
            table.add(&[
                ("object_id", Datum::String(&item.id.to_string())),
                ("dependency_id", Datum::String(&read.to_string())),
            ]);
        }
    }
}

/// The figures of each operator on each worker, according to the replicas' latest reports.
pub(super) fn statistics(
    attempt: &Attempt<'_>,
    catalog: &Catalog,
    table: &mut Table,
) -> Result<()> {
    let guard = Authorizer::of(catalog, attempt.context.role())?;
    // Numbers of rows tell something about the data.
    let may_see = |item: &&Item| {
        let reads = || Needs::of_reading(item.depends_on.iter().copied(), catalog);
        guard.is_superuser()
            || guard.has(READ_ALL_STATS)
            || guard.check_owner(Subject::Item(item.id)).is_ok()
                && reads().is_ok_and(|needs| guard.check_unrestricted(&needs).is_ok())
    };
    // If an object has several dataflows, this is the one that serves reads.
    let objects: BTreeMap<(GlobalId, u64), String> = maintained(attempt, catalog)
        .filter(may_see)
        .filter_map(|item| {
            let dataflow = (catalog.dataflow_of(item.id), item.plan()?.hash);
            Some((dataflow, item.id.to_string()))
        })
        .collect();
    for (replica, report) in attempt.adapter.clusters().reported_operators().iter() {
        let Some(id) = objects.get(&(report.dataflow, report.plan_hash)) else {
            continue;
        };
        for (worker, operators) in report.workers.iter().enumerate() {
            for of in operators {
                table.add(&[
                    ("object_id", Datum::String(id)),
                    ("operator_id", int(of.operator as usize)),
                    ("replica_id", number(replica.0)),
                    ("worker_id", int(worker)),
                    ("rows", maybe(of.rows)),
                    ("arranged_rows", number(of.arranged_rows)),
                    ("busy_seconds", Datum::from(of.busy_ns as f64 / 1e9)),
                    ("bytes", number(of.bytes)),
                ]);
            }
        }
    }
    Ok(())
}

/// The materialized views and indexes of the session's database.
pub(super) fn maintained<'c>(
    attempt: &Attempt<'_>,
    catalog: &'c Catalog,
) -> impl Iterator<Item = &'c Item> + use<'c> {
    let database = catalog.database_by_name(&attempt.context.database);
    let database = database.map(|database| database.id);
    let items = catalog.items.values().map(|item| &**item);
    items.filter(move |item| {
        let schema = catalog.schemas.get(&item.schema);
        item.plan().is_some() && schema.map(|schema| schema.database) == database
    })
}

fn int(n: usize) -> Datum<'static> {
    Datum::Int32(i32::try_from(n).unwrap_or(i32::MAX))
}
