//! Which worker and which process of a replica own a key.

use repr::{Row, RowRef};
use smallvec::SmallVec;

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
    /// As in `operator::channel`.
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
        match keys {
            None => (0..self.processes).map(|owner| (owner, None)).collect(),
            // The collection may hold an error.
            Some([]) => vec![(0, Some(vec![]))],
            Some(keys) => {
                let mut by_owner = vec![vec![]; self.processes];
                for key in keys {
                    by_owner[self.process_of(key.as_ref())].push(key.clone());
                }
                let owned = by_owner.into_iter().enumerate();
                let owned = owned.filter(|(_, keys)| !keys.is_empty());
                owned.map(|(owner, keys)| (owner, Some(keys))).collect()
            }
        }
    }

    /// The workers of one process whose batches a peek reads, chosen in the same way.
    pub(crate) fn local_workers_of(self, keys: Option<&[Row]>) -> SmallVec<usize, 4> {
        match keys {
            Some([]) => SmallVec::from([0]),
            Some(keys) if self.workers > 1 => {
                let mut owners = SmallVec::new();
                for owner in keys.iter().map(|key| self.local_worker_of(key.as_ref())) {
                    if !owners.contains(&owner) {
                        owners.push(owner);
                    }
                    if owners.len() == self.workers {
                        break;
                    }
                }
                owners
            }
            Some(_) | None => (0..self.workers).collect(),
        }
    }
}

/// The hash that assigns keys to workers, for arrangements, joins and peeks alike.
pub fn key_hash(key: RowRef<'_>) -> u64 {
    key.hash64()
}
