//! `mz_view_usage` and `mz_view_advice`: the views that answer queries, and those that would.

use super::node::number;
use catalog::{Catalog, ItemKind};
use planner::builtin;
use repr::{Datum, GlobalId};
use session::Attempt;
use session::monitoring::reports::Reports;
use std::collections::BTreeMap;
use system_catalog::table::Table;

/// Whether the relation needs [`Reports::view_advice`], which only the executor can compute.
pub fn shows_advice(id: GlobalId) -> bool {
    builtin::by_id(id).is_some_and(|relation| relation.name == "mz_view_advice")
}

pub(super) fn advice(reports: &Reports, table: &mut Table) {
    for (key, advice) in &reports.view_advice {
        let notices = advice.notices.join("\n");
        let mut row = vec![
            ("userid", Datum::Oid(key.role.0 as u32)),
            ("queryid", Datum::Int64(key.query_id)),
            ("advice", Datum::String(&advice.create_sql)),
            ("rows_per_group", Datum::from(advice.rows_per_group.round())),
        ];
        row.extend((!notices.is_empty()).then_some(("notices", Datum::String(&notices))));
        table.add(&row);
    }
}

/// A row for each materialized or indexed view of the session's database.
pub(super) fn usage(attempt: &Attempt<'_>, catalog: &Catalog, table: &mut Table) {
    let mut sums: BTreeMap<GlobalId, (u64, u64)> = BTreeMap::new();
    for (_, report) in &attempt.reports().view_usage {
        let (answers, failures) = sums.entry(report.view).or_default();
        (*answers, *failures) = (*answers + report.answers, *failures + report.failures);
    }
    let here = catalog.database_by_name(&attempt.context.database);
    for item in catalog.items.values() {
        let is_maintained = match item.kind {
            ItemKind::MaterializedView(_) => true,
            ItemKind::View(_) => catalog.indexes_on(item.id).next().is_some(),
            _ => false,
        };
        let database = catalog.schemas.get(&item.schema).map(|of| of.database);
        if is_maintained && database == here.map(|of| of.id) {
            let (answers, failures) = sums.get(&item.id).copied().unwrap_or_default();
            table.add(&[
                ("object_id", Datum::String(&item.id.to_string())),
                ("name", Datum::String(&item.name)),
                ("uses", number(answers)),
                ("failures", number(failures)),
            ]);
        }
    }
}
