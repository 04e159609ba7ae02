//! The record of dataflows that this node could not build. It survives restarts.
//!
//! A view that needs more memory than there is would use it up each time it is built, at worst
//! until the system kills the process, and again after each restart. So a dataflow that was given
//! up, or that was being built when the process died, is from then on built after all others,
//! alone. After [`FAILURES_MAX`] failures it is disabled until its plan changes, there is more
//! memory for it, or its tables have become much smaller.
//!
//! The death of a process counts as a failure only if memory was short: an operator who kills a
//! node three times while a large view is being built does not lose the view.

use repr::{ClusterId, GlobalId, SqlError, SqlState};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A dataflow with this many failures in a row is disabled.
pub const FAILURES_MAX: u32 = 3;
/// Failures further apart than this are not in a row. Attempts are always closer together.
const IN_A_ROW_WITHIN: Duration = Duration::from_secs(300);
/// A build shorter than this is not recorded, unless memory is short.
const LONG: Duration = Duration::from_secs(1);

/// A dataflow with a particular plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Build {
    pub cluster: ClusterId,
    pub dataflow: GlobalId,
    pub hash: u64,
}

/// The sizes that decide whether a dataflow fits in memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BuildMemorySizes {
    /// Memory limit of the CLUSTER.
    pub memory_bytes: u64,
    /// Memory used by the CLUSTER's other views and indexes.
    pub others_bytes: u64,
    /// Size of the tables that it reads.
    pub table_bytes: u64,
}

impl BuildMemorySizes {
    fn free_bytes(&self) -> u64 {
        self.memory_bytes.saturating_sub(self.others_bytes)
    }

    /// Whether a dataflow that did not fit `before` may fit now.
    fn is_better_than(&self, before: &BuildMemorySizes) -> bool {
        self.free_bytes() > before.free_bytes() + before.memory_bytes / 8
            || self.table_bytes < before.table_bytes / 4 * 3
    }
}

/// Whether and when a dataflow is built.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BuildOrder {
    Any,
    /// After all others, one at a time.
    Last,
    /// The dataflow is disabled, for this reason.
    Never(SqlError),
}

/// A dataflow that is running or being built.
#[derive(Clone, Copy, Debug)]
pub struct BuildStatus {
    pub build: Build,
    pub is_complete: bool,
    /// How long it has been complete, or how long it has been under construction.
    pub lasting: Duration,
    pub room: BuildMemorySizes,
}

/// The record of one dataflow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    #[serde(flatten)]
    build: Build,
    failures: u32,
    /// The reason of the last failure.
    reason: String,
    /// The sizes at the last failure.
    room: BuildMemorySizes,
    /// Whether the dataflow was being built when the record was written.
    building: bool,
    /// Whether memory was short when the record was written.
    short: bool,
}

/// All records of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Builds {
    #[serde(default)]
    records: Vec<Record>,
}

impl Builds {
    /// The dataflows of a CLUSTER that are built last, or not at all.
    pub fn suspects(&self, cluster: ClusterId) -> Vec<GlobalId> {
        let builds = self.records.iter().map(|record| record.build);
        builds
            .filter(|build| build.cluster == cluster)
            .map(|build| build.dataflow)
            .collect()
    }

    /// Evaluates the records that the previous process left.
    pub fn after_start(mut self) -> Builds {
        for record in &mut self.records {
            if record.building && record.short {
                record.failures += 1;
                record.reason =
                    "The node died while the dataflow was being built and memory was short."
                        .to_owned();
            }
            record.short = false;
        }
        self
    }

    /// Called at a clean shutdown: what is being built now does not count as a failure.
    pub fn stop(&mut self) {
        for record in &mut self.records {
            (record.building, record.short) = (false, false);
        }
        self.records.retain(|record| record.failures > 0);
    }

    /// Whether and when to build a dataflow, given these sizes. `name` is used in the error.
    pub fn turn(&self, build: Build, room: BuildMemorySizes, name: &str) -> BuildOrder {
        match self.records.iter().find(|record| record.build == build) {
            None => BuildOrder::Any,
            Some(record)
                if record.failures >= FAILURES_MAX && !room.is_better_than(&record.room) =>
            {
                BuildOrder::Never(record.disabled_error(name))
            }
            Some(_) => BuildOrder::Last,
        }
    }

    /// Whether a dataflow is disabled.
    pub fn is_off(&self, cluster: ClusterId, dataflow: GlobalId) -> bool {
        self.records.iter().any(|record| {
            let Build {
                cluster: its,
                dataflow: id,
                ..
            } = record.build;
            let is_off = record.failures >= FAILURES_MAX && !record.building;
            is_off && (its, id) == (cluster, dataflow)
        })
    }

    /// The memory that other dataflows of the CLUSTER used when this dataflow last failed.
    pub fn others_at_failure(&self, build: Build) -> u64 {
        let mut records = self.records.iter();
        let failed = records.find(|record| record.build == build && record.failures > 0);
        failed.map_or(0, |record| record.room.others_bytes)
    }

    /// Records that a dataflow was given up for lack of memory. `seen` is its state before that.
    pub fn failed(&mut self, seen: BuildStatus, reason: &str) {
        let record = self.record(seen.build);
        if seen.is_complete && seen.lasting > IN_A_ROW_WITHIN {
            record.failures = 0;
        }
        record.failures += 1;
        record.reason = reason.to_owned();
        record.room = seen.room;
        (record.building, record.short) = (false, false);
    }

    /// Updates the records from the dataflows that exist now. Records of dataflows that are no
    /// longer in the catalog are removed.
    pub fn look(&mut self, all: &[BuildStatus], is_short: bool, is_known: impl Fn(&Build) -> bool) {
        for record in &mut self.records {
            (record.building, record.short) = (false, false);
        }
        for seen in all.iter().filter(|seen| !seen.is_complete) {
            let is_recorded = self.records.iter().any(|of| of.build == seen.build);
            if is_recorded || is_short || seen.lasting >= LONG {
                let record = self.record(seen.build);
                (record.building, record.short) = (true, is_short);
                // A dataflow that more room has enabled stays enabled when its replica starts again.
                if is_short || record.failures < FAILURES_MAX {
                    record.room = seen.room;
                }
            }
        }
        let has_settled = |record: &Record| {
            let mut complete = all.iter().filter(|seen| seen.is_complete);
            complete.any(|seen| {
                let for_long = record.failures == 0 || seen.lasting > IN_A_ROW_WITHIN;
                seen.build == record.build && for_long
            })
        };
        self.records
            .retain(|record| is_known(&record.build) && !has_settled(record));
    }

    fn record(&mut self, build: Build) -> &mut Record {
        let known = self.records.iter().position(|of| of.build == build);
        let at = known.unwrap_or_else(|| {
            self.records.push(Record {
                build,
                failures: 0,
                reason: String::new(),
                room: BuildMemorySizes::default(),
                building: false,
                short: false,
            });
            self.records.len() - 1
        });
        &mut self.records[at]
    }
}

impl Record {
    fn disabled_error(&self, name: &str) -> SqlError {
        let failures = self.failures;
        SqlError::new(
                SqlState::OUT_OF_MEMORY,
                format!("out of memory: {name} is disabled after {failures} attempts to build it"),
            ).with_detail(self.reason.clone()).with_hint("Give it more memory (MEMORY LIMIT or PROCESSES of its cluster, --memory-limit of the node), or replace it by one that needs less.")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROOM: BuildMemorySizes = BuildMemorySizes {
        memory_bytes: 1 << 30,
        others_bytes: 1 << 29,
        table_bytes: 1000,
    };

    fn build(dataflow: u64) -> Build {
        Build {
            cluster: ClusterId(1),
            dataflow: GlobalId(dataflow),
            hash: 7,
        }
    }

    fn seen(dataflow: u64, is_complete: bool, seconds: u64) -> BuildStatus {
        BuildStatus {
            build: build(dataflow),
            is_complete,
            lasting: Duration::from_secs(seconds),
            room: ROOM,
        }
    }

    fn is_off(builds: &Builds, room: BuildMemorySizes) -> bool {
        matches!(builds.turn(build(1), room, "v"), BuildOrder::Never(_))
    }

    #[test]
    fn a_dataflow_is_disabled_after_repeated_failures_until_there_is_more_memory() {
        let mut builds = Builds::default();
        assert_eq!(builds.turn(build(1), ROOM, "v"), BuildOrder::Any);
        for _ in 0..FAILURES_MAX {
            assert!(!is_off(&builds, ROOM));
            builds.failed(seen(1, false, 9), "too large");
            // A view that was complete only for a moment does not reset the count.
            builds.look(&[seen(1, true, 9)], false, |_| true);
        }
        assert!(is_off(&builds, ROOM));
        assert!(builds.is_off(ClusterId(1), GlobalId(1)));
        assert_eq!(builds.others_at_failure(build(1)), ROOM.others_bytes);
        assert_eq!(builds.turn(build(2), ROOM, "w"), BuildOrder::Any);
        assert!(!builds.is_off(ClusterId(1), GlobalId(2)));
        let mut tried = builds.clone();
        tried.look(&[seen(1, false, 9)], false, |_| true);
        assert!(!tried.is_off(ClusterId(1), GlobalId(1)));
        let with = |memory_bytes, others_bytes, table_bytes| BuildMemorySizes {
            memory_bytes,
            others_bytes,
            table_bytes,
        };
        for (room, is_better) in [
            (with(1 << 31, 1 << 29, 1000), true),
            (with(1 << 30, 0, 1000), true),
            (with(1 << 30, 1 << 29, 700), true),
            (with(1 << 30, 1 << 29, 800), false),
            (with(1 << 29, 0, 2000), false),
        ] {
            assert_eq!(is_off(&builds, room), !is_better, "{room:?}");
        }
        let other_plan = Build {
            hash: 8,
            ..build(1)
        };
        assert_eq!(builds.turn(other_plan, ROOM, "v"), BuildOrder::Any);
        let mut settled = builds.clone();
        settled.look(&[seen(1, true, 301)], false, |_| true);
        assert_eq!(settled, Builds::default());
        builds.look(&[], false, |_| false);
        assert_eq!(builds, Builds::default(), "dropped");
    }

    #[test]
    fn a_crash_counts_if_memory_was_short() {
        let (mut short, mut enough) = (Builds::default(), Builds::default());
        for _ in 0..FAILURES_MAX {
            assert!(!is_off(&short, ROOM));
            short.look(&[seen(1, false, 0)], true, |_| true);
            short = short.after_start();
            enough.look(&[seen(1, false, 1)], false, |_| true);
            enough = enough.after_start();
        }
        assert!(is_off(&short, ROOM));
        assert_eq!(enough.turn(build(1), ROOM, "v"), BuildOrder::Last);
        enough.look(&[seen(1, true, 0)], false, |_| true);
        assert_eq!(enough, Builds::default(), "it was built at last");
    }

    #[test]
    fn a_clean_shutdown_is_no_failure() {
        let mut builds = Builds::default();
        builds.look(&[seen(1, false, 1)], true, |_| true);
        builds.stop();
        assert_eq!(builds.after_start(), Builds::default());
    }

    #[test]
    fn short_builds_are_not_recorded() {
        let mut builds = Builds::default();
        builds.look(&[seen(1, false, 0), seen(2, true, 0)], false, |_| true);
        assert_eq!(builds, Builds::default());
    }
}
