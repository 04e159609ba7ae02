//! Which worker and which process of a replica own a key.

use crate::render::arrange::key_hash;
use repr::{Row, RowRef};

/// The size of a replica. Its workers are numbered process by process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shape {
    pub processes: usize,
    /// Per process.
    pub workers: usize,
}

/// The key of a replica's [`Shape`] in a timely worker's configuration.
pub const SHAPE: &str = "compute/shape";

/// Who answers a peek, each with its keys; `None`: all rows.
pub type Shares = Vec<(usize, Option<Vec<Row>>)>;

impl Shape {
    /// As in timely's exchange.
    fn owner_of(self, key: RowRef<'_>) -> usize {
        (key_hash(key) % (self.processes * self.workers) as u64) as usize
    }

    pub(crate) fn process_of(self, key: RowRef<'_>) -> usize {
        self.owner_of(key) / self.workers
    }

    /// The owner's number within its process.
    pub(crate) fn local_worker_of(self, key: RowRef<'_>) -> usize {
        self.owner_of(key) % self.workers
    }

    /// The processes that answer a peek: all, or the owners of its keys.
    pub fn process_shares(self, keys: Option<&[Row]>) -> Shares {
        shares(keys, self.processes, |key| self.process_of(key))
    }

    /// The same for the workers of one process.
    pub(crate) fn worker_shares(self, keys: Option<&[Row]>) -> Shares {
        shares(keys, self.workers, |key| self.local_worker_of(key))
    }
}

fn shares(keys: Option<&[Row]>, owners: usize, owner_of: impl Fn(RowRef<'_>) -> usize) -> Shares {
    match keys {
        None => (0..owners).map(|owner| (owner, None)).collect(),
        // The collection may hold an error.
        Some([]) => vec![(0, Some(vec![]))],
        Some(keys) => {
            let mut by_owner = vec![vec![]; owners];
            for key in keys {
                by_owner[owner_of(key.as_ref())].push(key.clone());
            }
            let owned = by_owner
                .into_iter()
                .enumerate()
                .filter(|(_, keys)| !keys.is_empty());
            owned.map(|(owner, keys)| (owner, Some(keys))).collect()
        }
    }
}
