//! RETAIN HISTORY, TIMESTAMP INTERVAL and TTL in a CREATE statement.

use crate::function::with_definitions;
use catalog::Catalog;
use catalog::source::TableOrigin;
use executor::transaction::catalog_ops::add_ops;
use planner::statement::can_retain;
use planner::statement::ddl::timestamp_interval::{can_gather, cannot_gather};
use planner::statement::ddl::ttl::{TtlOptions, cannot_expire};
use repr::error::Result;
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use state::command::CatalogOp;

/// Gives the options to the objects that the transaction's operations from `first` on have created.
pub(crate) fn set_options_of_created(
    attempt: &mut Attempt<'_>,
    first: usize,
    for_us: Option<u64>,
    timestamp_interval_us: Option<u64>,
    ttl: Option<&TtlOptions>,
    point: &ReadPoint,
) -> Result<()> {
    let retain = |op: &CatalogOp| match op {
        CatalogOp::CreateItem(item) if for_us.is_some() && can_retain(item) => {
            Some(CatalogOp::Retain {
                item: item.id,
                for_us,
            })
        }
        _ => None,
    };
    let created = attempt
        .txn
        .catalog_changes()
        .ops()
        .get(first..)
        .unwrap_or_default();
    let mut ops = Vec::from_iter(created.iter().filter_map(retain));
    if timestamp_interval_us.is_some() {
        let source = created.iter().find_map(|op| match op {
            CatalogOp::CreateItem(item) if can_gather(item) => Some(item.id),
            _ => None,
        });
        ops.push(CatalogOp::SetTimestampInterval {
            source: source.ok_or_else(cannot_gather)?,
            us: timestamp_interval_us,
        });
    }
    if let Some(ttl) = ttl {
        ops.push(expire_created(
            attempt.txn.snapshot().view(point).0.catalog(),
            created,
            ttl,
        )?);
        if let Some(warning) = ttl.warning() {
            attempt.messages.notice_once(warning);
        }
    }
    // COMMIT could plan only the CREATE again.
    attempt.txn.catalog_changes_mut().history_mut().give_up();
    add_ops(attempt, ops, point, |_| false)
}

/// Sets the TTL of the table or webhook among the new objects. A table for errors keeps its rows.
fn expire_created(catalog: &Catalog, created: &[CatalogOp], ttl: &TtlOptions) -> Result<CatalogOp> {
    let after = with_definitions(catalog, created);
    let is_for_errors = |id| {
        after
            .rules
            .upstream_of(id)
            .is_some_and(|upstream| upstream.origin == TableOrigin::Errors)
    };
    let item = created.iter().find_map(|op| match op {
        CatalogOp::CreateItem(item) if item.as_table().is_some() && !is_for_errors(item.id) => {
            Some(item)
        }
        _ => None,
    });
    let item = item.ok_or_else(cannot_expire)?;
    let is_temporary = catalog.temporary_schema_of(item).is_some()
        || created
            .iter()
            .any(|op| matches!(op, CatalogOp::CreateTemporarySchema { .. }));
    let mut rules = after.rules.of(item.id).to_vec();
    ttl.apply(item, is_temporary, &mut rules)?;
    Ok(CatalogOp::SetRules {
        table: item.id,
        rules,
    })
}
