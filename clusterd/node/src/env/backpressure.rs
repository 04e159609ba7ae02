//! Makes writers wait while the flush of their table is behind.
//!
//! Otherwise the table's tail would grow in the memory of every node. The wait comes before the
//! commit, so a statement can be cancelled in it, and writes to other tables go on. A flush that takes
//! very long is probably failing, so writers stop waiting for it. The memory limit refuses rows then.

use super::{Env, adds_rows};
use host::Instant;
use parking_lot::Mutex;
use repr::error::Result;
use repr::{ShardId, SqlError};
use state::State;
use state::command::Write;
use std::collections::BTreeMap;
use std::time::Duration;

/// Leaves each node of a table's home the time to stand in for the one before it.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// The time since which this node's writers wait for each flush, by its table and the index of its seal.
#[derive(Default)]
pub(super) struct FlushWaits(Mutex<BTreeMap<(ShardId, u64), Instant>>);

impl FlushWaits {
    fn may_wait(&self, state: &State, flush: (ShardId, u64), now: Instant) -> bool {
        let mut waits = self.0.lock();
        waits.retain(|(id, seal), _| state.shard(*id).and_then(|of| of.sealed_at()) == Some(*seal));
        now.since(*waits.entry(flush).or_insert(now)) < WAIT_MAX
    }
}

impl Env {
    /// Whether the writes add rows to a table that has gathered another full tail while its last one is
    /// being flushed.
    pub fn is_flush_behind(&self, writes: &[Write]) -> bool {
        let state = self.storage.view();
        let bytes_max = self.files.config().tail_bytes.max(1 << 20);
        let kept = writes.iter().filter(|write| !write.truncate);
        let mut late_flushes = kept.filter_map(|write| {
            let shard = state.shard(write.shard)?;
            let flush = (shard.id, shard.sealed_at()?);
            (shard.unsealed_bytes() > bytes_max).then_some(flush)
        });
        late_flushes.any(|flush| (self.flush_waits).may_wait(&state, flush, self.host.clock.now()))
            && adds_rows(writes)
            && self.has_room_for_flushes(&state)
    }

    /// Without room, a wait is useless. The memory limit and the reserve of the log refuse rows then.
    fn has_room_for_flushes(&self, state: &State) -> bool {
        let nodes = Vec::from_iter(state.members().active_core_nodes());
        if nodes == [self.node()] {
            return self
                .files
                .has_room_for(self.files.config().tail_bytes as u64);
        }
        self.storing_nodes(state) >= state.members().durable_copies()
    }

    /// # Errors
    /// If this node is cut off, or stops.
    pub async fn wait_for_flush(&self, writes: &[Write]) -> Result<()> {
        let mut applied = self.storage.watch_applied();
        while self.is_flush_behind(writes) {
            // The log grows at least once a second while there is a majority.
            let changed = host::within(&*self.host.clock, self.patience(), applied.changed()).await;
            match changed {
                Some(changed) => changed.map_err(|_| SqlError::shutdown())?,
                None => self.cut_off().await.map_or(Ok(()), Err)?,
            }
        }
        Ok(())
    }
}
