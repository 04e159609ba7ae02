//! Keeps a replacement from giving a view the rows of [incomplete](state::completeness) tables.

use super::change::Change;
use catalog::Catalog;
use executor::incomplete::warning;
use repr::error::Result;
use repr::{GlobalId, Notice, SqlError, SqlState};
use session::Attempt;
use session::adapter::Adapter;
use session::adapter::read_point::ReadPoint;
use state::completeness::open_gaps;
use std::time::Duration;

const LOOK_EVERY: Duration = Duration::from_millis(50);

/// A table of the new definition whose copy the statement has to wait for.
///
/// # Errors
/// If a table has failed that the old definition does not read. One that it reads may be waiting
/// for this very replacement.
pub(super) fn being_copied(
    attempt: &mut Attempt<'_>,
    change: &Change,
    point: &ReadPoint,
) -> Result<Option<GlobalId>> {
    let (catalog, mut copied) = (point.state.catalog(), None);
    for gap in open_gaps(&point.state, change.inputs()) {
        if !gap.has_failed {
            copied = Some(gap.table);
        } else if open_gaps(&point.state, [change.view].into()).contains(&gap) {
            attempt.messages.notice_once(warning(&gap, catalog));
        } else {
            return Err(SqlError::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                gap.message(catalog),
            )
            .with_optional_hint(gap.hint()));
        }
    }
    let copied = copied.filter(|_| change.needs_dataflows());
    if let Some(table) = copied {
        attempt
            .messages
            .notice_once(Notice::plain(waited_for(catalog, table)));
    }
    Ok(copied)
}

pub(super) fn waited_for(catalog: &Catalog, table: GlobalId) -> String {
    let name = catalog.item(table).map_or("", |item| &item.name);
    format!("the replacement has waited for the copy of table \"{name}\"")
}

/// Waits until the table is complete, has failed or is gone.
pub(super) async fn await_copy(adapter: &Adapter, table: GlobalId) {
    let gaps = || open_gaps(&adapter.env().storage().view(), [table].into());
    while gaps().iter().any(|gap| !gap.has_failed) {
        adapter.host().clock.sleep(LOOK_EVERY).await;
    }
}
