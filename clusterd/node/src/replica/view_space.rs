//! The memory and the disk that this node gives to the state of its dataflows.
//!
//! The budget follows the memory that the rest of the process leaves, between a quarter and a half of
//! the limit. State beyond it moves to disk.

use crate::env::Env;
use crate::env::transfer::blocking;
use compute::ViewStorage;
use host::TaskHandle;
use host::metrics::{IntGauge, gauge};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use storage::{ManifestName, ViewFiles};

const LEAST_PART: u64 = 4;
const MOST_PART: u64 = 2;
/// The budget leaves this fraction of the limit free, for updates that arrive while others are written.
const FREE_PART: u64 = 4;
/// Syncs of the log wait while a file system discards the blocks of a deleted file. So each deletion is
/// followed by a pause of this many times its duration, unless the room is needed.
const REMOVAL_PAUSE_FACTOR: u32 = 4;

pub struct ViewConfig {
    /// Replaces the budget that follows the free memory.
    pub memory_bytes: Option<u64>,
    /// The least time between two checkpoints of a replica; zero turns them off.
    pub checkpoint_interval: Duration,
    /// Describes the environment. Only checkpoints of the same origin are used.
    pub origin: String,
}

pub struct ViewSpace {
    files: ViewFiles,
    storage: Arc<ViewStorage>,
    config: ViewConfig,
    removal: Mutex<Option<TaskHandle>>,
    memory_gauge: IntGauge,
    budget_gauge: IntGauge,
    disk_gauge: IntGauge,
}

impl ViewSpace {
    pub fn new(files: ViewFiles, config: ViewConfig) -> ViewSpace {
        ViewSpace {
            storage: ViewStorage::new(Arc::new(files.clone()), None),
            files,
            config,
            removal: Mutex::default(),
            memory_gauge: gauge(
                "clusterd_view_memory_bytes",
                "State of dataflows that counts towards their budget.",
            ),
            budget_gauge: gauge(
                "clusterd_view_memory_budget_bytes",
                "Memory beyond which the state of dataflows moves to disk.",
            ),
            disk_gauge: gauge("clusterd_view_disk_bytes", "State of dataflows on disk."),
        }
    }

    pub fn files(&self) -> &ViewFiles {
        &self.files
    }

    pub fn config(&self) -> &ViewConfig {
        &self.config
    }

    pub fn storage(&self) -> Arc<ViewStorage> {
        Arc::clone(&self.storage)
    }

    /// Sets the budget of a process that can still allocate `left_bytes` of its limit.
    pub fn set_budget(&self, limit_bytes: u64, left_bytes: u64) {
        let used = self.storage.used_bytes() as u64;
        let affordable = used
            .saturating_add(left_bytes)
            .saturating_sub(limit_bytes / FREE_PART);
        let budget = affordable.clamp(limit_bytes / LEAST_PART, limit_bytes / MOST_PART);
        let budget = self.config.memory_bytes.unwrap_or(budget);
        // Without any room on the disk, views may still fit into the memory beyond the budget.
        let has_disk = self.files.bytes() > 0 || self.files.has_room();
        self.storage.set_budget(has_disk.then_some(budget as usize));
        self.memory_gauge.set(used as i64);
        self.budget_gauge.set(budget as i64);
        self.disk_gauge.set(self.files.bytes() as i64);
    }

    /// Has another task delete the files that are no longer needed, and the checkpoints of replicas that
    /// are no longer placed here.
    pub fn remove_unused(&self, env: &Arc<Env>, placed: impl FnOnce() -> Vec<repr::ReplicaId>) {
        let mut stale = self.files.manifest_names();
        let mut removal = self.removal.lock();
        if self.files.bytes() == 0 && stale.is_empty()
            || removal.as_ref().is_some_and(|task| !task.is_finished())
        {
            return;
        }
        let (files, placed) = (self.files.for_checkpoints(), placed());
        stale.retain(|name| !placed.contains(&name.replica));
        *removal = Some(env.host().spawn.spawn(
            "view-files",
            Box::pin(remove(Arc::clone(env), files, stale)),
        ));
    }
}

async fn remove(env: Arc<Env>, files: ViewFiles, mut stale: Vec<ManifestName>) {
    let clock = &env.host().clock;
    loop {
        let (began, of_step, stale) = (clock.now(), files.clone(), std::mem::take(&mut stale));
        let step = move || {
            stale
                .into_iter()
                .for_each(|name| of_step.remove_manifest(name));
            Ok(of_step.remove_some_unused())
        };
        if blocking(&env, step).await != Ok(true) {
            return;
        }
        if files.has_room() {
            clock
                .sleep(clock.now().since(began) * REMOVAL_PAUSE_FACTOR)
                .await;
        }
    }
}
