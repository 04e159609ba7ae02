//! The warning for a new source that PostgreSQL could take for a synchronous standby.

use catalog::{Item, Origin};
use connect::postgres::StandbyRole;
use connector_config::postgres::server;
use connector_config::{UpstreamContext, to_sql_error};
use host::Clock;
use repr::error::Result;
use repr::{Notice, SqlState};
use std::sync::Arc;

pub(super) async fn warning(
    outside: UpstreamContext<'_>,
    source: &Item,
    clock: &Arc<dyn Clock>,
) -> Result<Option<Notice>> {
    if !matches!(source.origin(), Some(Origin::Postgres(_))) {
        return Ok(None);
    }
    let role = StandbyRole::at(&server(outside, source)?, clock).await;
    let message = role.map_err(to_sql_error)?.warning();
    Ok(message.map(|message| Notice::warning(SqlState::WARNING, message)))
}
