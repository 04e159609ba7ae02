//! Members in backups and snapshots. Fields that serde skips have frames of their own.

use super::{LeavingReplicas, Locations, Members, Pool};
use crate::keys::Keys;
use crate::node::{Authority, ProcessNodes};

impl Members {
    /// A backup keeps only which CLUSTERs were sized by a user.
    pub(in crate::state) fn for_backup(&self) -> Members {
        Members {
            sized_by_user: self.sized_by_user.clone(),
            ..Members::default()
        }
    }

    pub(in crate::state) fn all_leaving(&self) -> &LeavingReplicas {
        &self.leaving
    }

    pub(in crate::state) fn pool(&self) -> &Pool {
        &self.pool
    }

    pub(in crate::state) fn locations(&self) -> &Locations {
        &self.locations
    }

    pub(in crate::state) fn restore_locations(&mut self, locations: Locations) {
        self.locations = locations;
    }

    pub(in crate::state) fn restore_server_authority(&mut self, authority: Authority) {
        self.server_authority = Some(authority);
    }

    pub(in crate::state) fn restore_leaving(&mut self, leaving: LeavingReplicas) {
        self.leaving = leaving;
    }

    pub(in crate::state) fn restore_processes(&mut self, processes: ProcessNodes) {
        self.processes = processes;
    }

    pub(in crate::state) fn restore_keys(&mut self, keys: Keys) {
        self.keys = keys;
    }

    pub(in crate::state) fn restore_pool(&mut self, pool: Pool) {
        self.pool = pool;
    }
}
