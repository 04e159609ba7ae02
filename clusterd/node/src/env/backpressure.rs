//! Makes writers wait while the flush of their table is behind.
//!
//! Otherwise the table's tail would grow in the memory of every node. The wait comes before the
//! commit, so a statement can be cancelled in it, and writes to other tables go on.

use super::{Env, adds_rows};
use repr::SqlError;
use repr::error::Result;
use state::State;
use state::command::Write;

impl Env {
    /// Whether the writes add rows to a table that has gathered another full tail while its last one is
    /// being flushed.
    pub fn is_flush_behind(&self, writes: &[Write]) -> bool {
        let state = self.storage.view();
        let bytes_max = self.files.config().tail_bytes.max(1 << 20);
        let kept = writes.iter().filter(|write| !write.truncate);
        let mut shards = kept.filter_map(|write| state.shard(write.shard));
        shards.any(|shard| shard.sealed_at().is_some() && shard.unsealed_bytes() > bytes_max)
            && adds_rows(writes)
            && self.has_room_for_flushes(&state)
    }

    /// Without room, no wait would end. The memory limit and the reserve of the log refuse rows then.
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
