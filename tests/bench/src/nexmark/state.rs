//! The comparison with more state than memory, `--state-memory-mib`.
//!
//! Each engine gets half of the memory for state, and half as the cache of its files. Neither
//! writes checkpoints, and both use the page cache. The server's tables share its cache.
//!
//! dbsp has no budget for state, only one for the whole process, which here holds all events. It
//! gets a size from which merged batches go to disk instead. Batches that wait for their first
//! merge stay in memory regardless, so the report shows how much memory each engine has used.
//! A smaller `--batch` makes the waiting batches smaller.

use crate::goals::Goals;

/// The memory of the state is sampled after every so many large batches, as it is on dbsp.
pub const COMMITS_PER_SAMPLE: usize = 25;
/// The state on disk over the memory for state and cache.
const DISK_RATIO_MIN: f64 = 5.0;
/// About so many merged batches of dbsp share the memory for state: eight each of four traces.
const DBSP_BATCHES: u64 = 32;
const MIB: u64 = 1 << 20;

/// What each engine may use for state and cache together.
#[derive(Clone, Copy)]
pub struct StateMemory {
    pub mib: u64,
}

/// The size of an engine's state in the phase of large batches.
#[derive(Clone, Copy, Default)]
pub struct StateSize {
    /// The largest sample, without the cache.
    pub memory_bytes: u64,
    /// At the end of the phase.
    pub disk_bytes: u64,
}

impl StateMemory {
    pub fn server_flags(self) -> [String; 3] {
        [
            format!("--view-memory-bytes={}", self.state_bytes()),
            format!("--cache-bytes={}", self.cache_mib() * MIB),
            "--checkpoint-seconds=0".to_owned(),
        ]
    }

    /// CACHE_MIB and BATCH_BYTES of the program `feldera`.
    pub fn feldera_args(self) -> [String; 2] {
        [self.cache_mib(), self.state_bytes() / DBSP_BATCHES].map(|number| number.to_string())
    }

    /// A line of the report. An engine with too little state on disk misses a goal.
    pub fn judge(self, goals: &mut Goals, what: &str, size: StateSize) -> String {
        let [memory, disk] = [size.memory_bytes, size.disk_bytes].map(|b| b as f64 / MIB as f64);
        let ratio = disk / self.mib as f64;
        let goal = goals.at_least(
            &format!("{what}, state on disk"),
            ratio,
            DISK_RATIO_MIN,
            "x",
        );
        format!(
            "{what}: {disk:.0} MiB on disk, {ratio:.1}x the memory (goal {goal}); \
             up to {memory:.1} MiB in memory beside a cache of {} MiB",
            self.cache_mib()
        )
    }

    fn cache_mib(self) -> u64 {
        self.mib / 2
    }

    fn state_bytes(self) -> u64 {
        (self.mib - self.cache_mib()) * MIB
    }
}
