//! `mz_view_errors`: the errors that materialized views and indexes hold.

use super::operators::maintained;
use catalog::{Catalog, Item, ItemKind};
use planner::statement::rights::{Authorizer, Needs};
use repr::{Datum, GlobalId, SqlError};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::adapter::view_errors::held_errors;
use session::monitoring::reports::Reports;
use system_catalog::table::Table;

/// An error may quote values, so only relations that the role may read are asked.
pub(super) async fn request(attempt: &Attempt<'_>, point: &ReadPoint) -> Vec<(GlobalId, SqlError)> {
    let (catalog, latest) = (
        point.state.catalog(),
        attempt.adapter.env().storage().view(),
    );
    let guard = Authorizer::of(latest.catalog(), attempt.context.role()).ok();
    let may_read = |item: &&Item| {
        let relation = if let ItemKind::Index(index) = &item.kind {
            index.on
        } else {
            item.id
        };
        let needs = Needs::of_reading([relation], catalog).ok();
        latest.catalog().item(relation).is_some()
            && guard
                .as_ref()
                .zip(needs)
                .is_some_and(|(guard, needs)| guard.check_unrestricted(&needs).is_ok())
    };
    let items = maintained(attempt, catalog)
        .filter(may_read)
        .filter_map(|item| catalog.item(item.id))
        .collect();
    let errors = held_errors(attempt.adapter, catalog, items, point.ts).await;
    errors
        .into_iter()
        .map(|(item, error)| (item.id, error))
        .collect()
}

pub(super) fn rows(reports: &Reports, catalog: &Catalog, table: &mut Table) {
    for (id, error) in &reports.view_errors {
        let Some(item) = catalog.item(*id) else {
            continue;
        };
        table.add(&[
            ("object_id", Datum::String(&id.to_string())),
            ("name", Datum::String(&item.name)),
            ("sqlstate", Datum::String(error.sqlstate.as_str())),
            ("message", Datum::String(&error.message)),
        ]);
    }
}
