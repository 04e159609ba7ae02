//! Shards that hold the staged updates of a transaction. They have no history, totals or parts.

use super::{Layout, Shard};

impl Shard {
    /// An empty shard for updates to this one, all of which will have time 0.
    pub fn for_staging(&self) -> Shard {
        Shard {
            created: 0,
            last_write: 0,
            ..self.without_rows()
        }
    }

    /// Makes a shard without batches accept whole rows of `arity` columns.
    pub fn widen_staged(&mut self, arity: usize) {
        self.arity = arity;
        self.layout = Layout::default();
    }

    /// From now on, rows are stored as they arrive, and are not indexed.
    pub fn forget_staged_keys(&mut self) {
        self.spaces = [].into();
        self.layout = Layout::default();
    }

    /// Discards all batches.
    pub fn discard_staged(&mut self) {
        self.batches.clear();
    }
}
