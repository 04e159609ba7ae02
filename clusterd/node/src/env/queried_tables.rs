//! The tables that this node's queries have had to read from other nodes.
//!
//! A table that belongs on all nodes gets no further copies while it is being loaded, so that a fast
//! source costs uninvolved nodes nothing. A node whose queries read the table is involved, and copies it.

use super::Env;
use host::Instant;
use parking_lot::Mutex;
use repr::ShardId;
use state::State;
use state::state::PartPlacement;
use std::collections::BTreeMap;
use std::time::Duration;

/// A node goes on copying a table's new parts for this long after a query has lacked one.
const COPIED_FOR: Duration = Duration::from_secs(60);

/// The time of each table's last such query.
#[derive(Default)]
pub(super) struct QueriedTables(Mutex<BTreeMap<ShardId, Instant>>);

impl Env {
    /// The placement that decides which parts this node fetches and keeps.
    pub(crate) fn own_part_placement<'a>(&self, state: &'a State) -> PartPlacement<'a> {
        let (mut tables, now) = (self.queried_tables.0.lock(), self.host.clock.now());
        let parts = self.files.take_queried();
        let listed = parts.iter().filter_map(|id| state.parts().get(id));
        tables.extend(listed.map(|listed| (listed.shard, now)));
        tables.retain(|_, at| now.since(*at) < COPIED_FOR);
        state.part_placement().for_reader_of(tables.keys().copied())
    }
}
