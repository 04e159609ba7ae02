//! Drops the replication slots of sources that a transaction has dropped.

use connect::postgres::{Upstream, drop_slot};
use connector_config::postgres::{server, slot};
use futures::future::join_all;
use repr::error::Result;
use repr::{Notice, SqlState};
use session::adapter::Adapter;
use session::messages::Messages;
use state::command::CatalogOp;
use std::time::Duration;

/// How long a statement that has dropped a source waits for the upstream server.
const DROP_SLOT_WITHIN: Duration = Duration::from_secs(10);

/// The slot of a source, and how to reach its server.
type Slot = (String, Result<Upstream>);

/// The slots of the sources that these operations drop. Asked before the commit, which may also
/// drop their connections.
pub(crate) fn slots_of_dropped(adapter: &Adapter, ops: &[CatalogOp]) -> Vec<Slot> {
    let mut slots = vec![];
    for op in ops {
        let CatalogOp::DropItems(ids) = op else {
            continue;
        };
        let state = adapter.env().storage().view();
        let items = ids.iter().filter_map(|id| state.catalog().item(*id));
        for item in items {
            if let Some(slot) = slot(&state, item) {
                slots.push((slot, server(adapter.upstream_context(&state), item)));
            }
        }
    }
    slots
}

/// Drops slots upstream. The sources are gone already, so a failure is only a warning.
pub(crate) async fn drop_slots(adapter: &Adapter, messages: &mut Messages, slots: Vec<Slot>) {
    let clock = &adapter.host().clock;
    let drop_one = async |(slot, upstream): Slot| {
        let why = match upstream {
            Err(error) => error.message.clone(),
            Ok(upstream) => tokio::select! {
                biased;
                dropped = drop_slot(&upstream, &slot, clock) => dropped.err()?.with_causes(),
                () = clock.sleep(DROP_SLOT_WITHIN) => "the upstream server does not answer".to_owned(),
            },
        };
        Some(format!(
            "could not drop the replication slot: {why}. The upstream server keeps its log until you run there: SELECT pg_drop_replication_slot('{slot}')"
        ))
    };
    let warnings = join_all(slots.into_iter().map(drop_one)).await;
    for warning in warnings.into_iter().flatten() {
        tracing::warn!("{warning}");
        messages.notice(Notice::warning(SqlState::WARNING, warning));
    }
}
