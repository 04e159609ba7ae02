//! The part of a state that a backup contains, and the first state of an environment restored from
//! it.

use std::sync::Arc;

use super::State;
use super::holds::Holds;
use super::key_uses::KeyUses;
use super::sessions::Sessions;
use catalog::Catalog;

impl State {
    /// The catalog and the tables at the last timestamp. Copies only pointers. Leaves out
    /// everything that belongs to the nodes of this environment: the nodes themselves, join tokens,
    /// the authorities' keys, sessions with their temporary objects, locks, leases, holds and
    /// placements.
    #[must_use]
    pub fn for_backup(&self) -> State {
        let mut state = State {
            environment: self.environment,
            generation: self.generation,
            applied: self.applied,
            last_ts: self.last_ts,
            read_floor: self.last_ts,
            catalog: Arc::clone(&self.catalog),
            shards: self.shards.clone(),
            holds: Holds::default(),
            sessions: Sessions::default(),
            stages: Arc::default(),
            members: Arc::new(self.members.for_backup()),
            sequences: Arc::clone(&self.sequences),
            key_uses: KeyUses::default(),
            locks: Arc::default(),
            audit: self.audit.clone(),
            stored_bytes: self.stored_bytes,
            chain: self.chain,
            private: Default::default(),
            manifest: super::manifest::Manifest {
                parts: self.parts().clone(),
                rules: Arc::default(),
            },
            store: self.store.clone(),
        };
        state.drop_temporary(|_| true);
        state.drop_replacements(|_| true);
        state.restart_retentions();
        self.shards
            .keys()
            .for_each(|id| state.drop_generations(*id));
        state
    }

    /// The first state of a new environment, from the result of [`State::for_backup`]. Its time
    /// continues from `wall_us`, or from the backup's time if that is later, so that clients of the
    /// old environment never see the same time twice.
    #[must_use]
    pub fn for_new_environment(&self, environment: u128, generation: u64, wall_us: u64) -> State {
        let mut state = State {
            environment,
            generation,
            ..self.for_backup()
        };
        state.next_ts(wall_us);
        state.read_floor = state.last_ts;
        state.restart_retentions();
        state.restart_sinks();
        for id in state.parts().clone().keys() {
            state.manifest.parts[id].holders = [super::FIRST_NODE].into();
        }
        let mut catalog = Catalog::clone(&state.catalog);
        // The nodes of a PLACEMENT belong to the old environment.
        for cluster in catalog.clusters.values_mut() {
            Arc::make_mut(cluster).allowed_nodes.clear();
        }
        let catalog = Arc::new(catalog);
        state.catalog = Arc::clone(&catalog);
        // Dataflows are built again from the current contents of the tables.
        for (_, plan) in catalog.dataflows() {
            if let Some(incarnation) = state.members.cluster_incarnation(&catalog, plan.cluster) {
                state.holds.take(plan, incarnation, state.last_ts);
            }
        }
        state
    }
}
