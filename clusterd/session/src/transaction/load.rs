//! Writes of a transaction that are in parts instead of memory (`executor::transaction::load`).

use repr::Timestamp;
use state::command::Holders;

use crate::adapter::lease::ReadLease;

/// What a transaction keeps for all its loads.
#[derive(Clone)]
pub struct LoadState {
    /// Its scratch state has checked all its writes, at this read point or a later one.
    pub checked_at: Timestamp,
    pub holders: Holders,
    /// With the history since then, the commit has to check only what others have written. A block
    /// has a lease of its own.
    pub _lease: Option<std::sync::Arc<ReadLease>>,
}
