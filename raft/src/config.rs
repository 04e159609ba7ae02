//! Settings of a group.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::GroupId;

/// Whether a group is ENV or a CLUSTER's. Decides its timeouts and the task names under which its
/// busy time is metered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupClass {
    /// ENV.
    Env,
    /// The group of a CLUSTER.
    Cluster,
}

impl GroupClass {
    pub(crate) fn core_task(self) -> &'static str {
        match self {
            GroupClass::Env => "env-core",
            GroupClass::Cluster => "cluster-core",
        }
    }

    pub(crate) fn apply_task(self) -> &'static str {
        match self {
            GroupClass::Env => "env-apply",
            GroupClass::Cluster => "cluster-apply",
        }
    }
}

/// Election timeouts: how long followers wait for a heartbeat before they elect another leader.
/// Nothing else depends on clocks.
///
/// A follower first waits for the maximum timeout, during which it grants no votes, and
/// then for a randomized one. So at `Lan` an election begins 450 to 600 ms after the leader's last
/// message. Slow links lengthen these times, see `crate::timeouts`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Election {
    /// One data centre: timeouts of 150 to 300 ms.
    Lan,
    /// A laptop where processes stall: 500 to 1,000 ms.
    Dev,
    /// Several regions: 1.5 to 3 s.
    Wan,
}

impl Election {
    /// ENV's heartbeat interval, minimum and maximum election timeout, in milliseconds.
    /// [`GroupConfig::millis`] has those of one group.
    fn millis(self) -> (u64, u64, u64) {
        match self {
            Election::Lan => (50, 150, 300),
            Election::Dev => (150, 500, 1_000),
            Election::Wan => (300, 1_500, 3_000),
        }
    }

    /// The longest round trip that this setting is meant for. Beyond it, a sudden rise of the delay
    /// can end connections and cause elections.
    pub fn round_trip_max(self) -> Duration {
        Duration::from_millis(match self {
            Election::Lan | Election::Dev => 150,
            Election::Wan => 600,
        })
    }
}

/// Settings of this node's membership in one group.
#[derive(Clone, Debug)]
pub struct GroupConfig {
    pub group: GroupId,
    /// This node's id. Never reused: a node that lost its disk gets a new one.
    pub node: u64,
    pub class: GroupClass,
    pub election: Election,
    /// Directory for this group's snapshots only; created if missing.
    pub snapshot_dir: PathBuf,
    /// Minimum log between two snapshots. Beyond it, a snapshot is taken once the log since the
    /// last one reaches that snapshot's size. So a restart takes at most about three times as long
    /// as reading the snapshot, and snapshots write about as many bytes as the log.
    pub snapshot_log_bytes: u64,
    /// Maximum log between two snapshots, however large the last one was.
    pub snapshot_log_bytes_max: u64,
    /// Log kept below a snapshot, so that a follower that lags a little needs no snapshot.
    pub log_keep_bytes: u64,
    /// While disk space is low, a snapshot is taken this often, to free the space of deleted data.
    /// A failed snapshot is retried after the same time.
    pub relieve_interval: Duration,
    /// Limit on the bytes of proposals in flight. Further proposals wait.
    pub inflight_bytes_max: u32,
    /// Larger appends reach a learner through its parent. For smaller ones, the further messages would
    /// cost more than the leader saves.
    pub direct_bytes_max: usize,
}

/// Fixed cost of replaying an entry, expressed in bytes: many small entries take longer than one
/// large one.
const ENTRY_COST_BYTES: u64 = 1024;

/// Cost of replaying an entry, expressed in bytes of payload.
pub(crate) fn replay_cost(payload_bytes: usize) -> u64 {
    payload_bytes as u64 + ENTRY_COST_BYTES
}

impl GroupConfig {
    /// The defaults for `group` on node `node`.
    pub fn new(
        group: GroupId,
        node: u64,
        class: GroupClass,
        snapshot_dir: impl Into<PathBuf>,
    ) -> GroupConfig {
        GroupConfig {
            group,
            node,
            class,
            election: Election::Lan,
            snapshot_dir: snapshot_dir.into(),
            snapshot_log_bytes: 32 << 20,
            snapshot_log_bytes_max: 256 << 20,
            log_keep_bytes: 16 << 20,
            relieve_interval: Duration::from_secs(5),
            inflight_bytes_max: 64 << 20,
            direct_bytes_max: 16 << 10,
        }
    }

    /// Lowers the thresholds for a node whose tables are flushed at this size, so that tests with tiny
    /// tables reach them.
    pub fn scaled_to(mut self, tail_bytes: usize) -> GroupConfig {
        self.direct_bytes_max = self.direct_bytes_max.min(tail_bytes / 64);
        self
    }

    /// The replay cost of the log, see [`replay_cost`], at which the next snapshot is due after one
    /// of `snapshot_bytes`.
    pub(crate) fn snapshot_due_at(&self, snapshot_bytes: u64) -> u64 {
        let most = self.snapshot_log_bytes_max.max(self.snapshot_log_bytes);
        snapshot_bytes.clamp(self.snapshot_log_bytes, most)
    }

    /// This group's heartbeat interval, minimum and maximum election timeout, in milliseconds. A
    /// node is in the groups of many CLUSTERs, most of them idle: they get half as many heartbeats,
    /// and timeouts that are longer by the difference, so that their leaders may stall for as long
    /// as ENV's.
    pub(crate) fn millis(&self) -> (u64, u64, u64) {
        let (beat, least, most) = self.election.millis();
        match self.class {
            GroupClass::Env => (beat, least, most),
            GroupClass::Cluster => (2 * beat, least + beat, most + beat),
        }
    }

    /// openraft's timeouts cannot change while it runs, so [`crate::election`] keeps the time
    /// instead. These values are too long to expire before ours.
    pub(crate) fn openraft(&self) -> Result<Arc<openraft::Config>, openraft::ConfigError> {
        let config = openraft::Config {
            cluster_name: format!("group-{}", self.group.0),
            enable_tick: false,
            enable_elect: false,
            heartbeat_interval: 30_000,
            election_timeout_min: 60_000,
            election_timeout_max: 24 * 3_600_000,
            // `group` takes snapshots and purges the log by bytes.
            snapshot_policy: openraft::SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: u64::MAX,
            max_payload_entries: 128,
            install_snapshot_timeout: 60_000,
            enable_pre_vote: Some(true),
            // A restarted leader has to be elected again: its state is known to be current only
            // once it has applied the no-op entry of its new term.
            enable_leader_restore: Some(false),
            ..openraft::Config::default()
        };
        Ok(Arc::new(config.validate()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_is_due_in_proportion_to_the_last_one() {
        let config = GroupConfig {
            snapshot_log_bytes: 100,
            snapshot_log_bytes_max: 1000,
            ..GroupConfig::new(crate::ENV_GROUP, 1, GroupClass::Env, "/s")
        };
        let due = |snapshot_bytes| config.snapshot_due_at(snapshot_bytes);
        assert_eq!(
            [due(0), due(75), due(600), due(9000)],
            [100, 100, 600, 1000]
        );
        let least_above_most = GroupConfig {
            snapshot_log_bytes_max: 10,
            ..config
        };
        assert_eq!(least_above_most.snapshot_due_at(9000), 100);
    }
}
