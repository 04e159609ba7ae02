//! The options of a sink, and the other settings that ALTER SINK leaves.

use repr::{GlobalId, Timestamp};
use serde::{Deserialize, Serialize};

/// All but `has_snapshot` need [`repr::Feature::SinkOptions`]. `None` stands for the default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredOptions", into = "StoredOptions")]
pub struct SinkOptions {
    /// Whether the sink first sends all rows.
    pub has_snapshot: bool,
    pub commit_interval_us: Option<u64>,
    pub request_bytes_max: Option<u64>,
    pub request_changes_max: Option<u64>,
    pub request_timeout_us: Option<u64>,
    /// Whether JSON has times as in RFC 3339, and `bigint` as strings.
    pub has_portable_json: bool,
    pub is_paused: bool,
    /// Whether an UPSERT sink was created without NOT ENFORCED.
    pub is_key_enforced: bool,
    /// The change that the last SKIP CHANGE has named.
    pub skipped_change: Option<String>,
    /// Set by apply, and never for a mirror.
    pub previous: Option<PreviousRelation>,
    /// The time of a mirror's creation or restore, if its `as_of` has moved since. Set by apply.
    pub first_as_of: Option<Timestamp>,
}

/// The relation that a sink had before its last SET FROM. The sink reads it until it has sent the
/// difference to the new one. Afterwards the relation may be dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreviousRelation {
    pub id: GlobalId,
    /// The number of columns that the sink has sent of it.
    pub arity: usize,
    /// When the sink has got it.
    pub as_of: Timestamp,
}

/// The first two variants have the bytes of the `bool` that releases up to 0.4.0 store.
#[derive(Serialize, Deserialize)]
enum StoredOptions {
    Nothing,
    OnlySnapshot,
    List(Vec<StoredOption>),
}

/// Append only.
#[derive(Serialize, Deserialize)]
enum StoredOption {
    Snapshot,
    CommitInterval(u64),
    RequestBytes(u64),
    RequestChanges(u64),
    RequestTimeout(u64),
    PortableJson,
    Paused,
    SkippedChange(String),
    Previous(PreviousRelation),
    EnforcedKey,
    FirstAsOf(Timestamp),
}

impl SinkOptions {
    /// The options of a sink without a WITH clause.
    pub fn with_snapshot() -> SinkOptions {
        SinkOptions {
            has_snapshot: true,
            ..SinkOptions::default()
        }
    }
}

impl From<SinkOptions> for StoredOptions {
    fn from(options: SinkOptions) -> StoredOptions {
        let SinkOptions {
            has_snapshot,
            commit_interval_us,
            request_bytes_max,
            request_changes_max,
            request_timeout_us,
            has_portable_json,
            is_paused,
            is_key_enforced,
            skipped_change,
            previous,
            first_as_of,
        } = options;
        let list = [
            has_snapshot.then_some(StoredOption::Snapshot),
            commit_interval_us.map(StoredOption::CommitInterval),
            request_bytes_max.map(StoredOption::RequestBytes),
            request_changes_max.map(StoredOption::RequestChanges),
            request_timeout_us.map(StoredOption::RequestTimeout),
            has_portable_json.then_some(StoredOption::PortableJson),
            is_paused.then_some(StoredOption::Paused),
            skipped_change.map(StoredOption::SkippedChange),
            previous.map(StoredOption::Previous),
            is_key_enforced.then_some(StoredOption::EnforcedKey),
            first_as_of.map(StoredOption::FirstAsOf),
        ];
        let list: Vec<StoredOption> = list.into_iter().flatten().collect();
        match list[..] {
            [] => StoredOptions::Nothing,
            [StoredOption::Snapshot] => StoredOptions::OnlySnapshot,
            _ => StoredOptions::List(list),
        }
    }
}

impl From<StoredOptions> for SinkOptions {
    fn from(stored: StoredOptions) -> SinkOptions {
        let list = match stored {
            StoredOptions::Nothing => vec![],
            StoredOptions::OnlySnapshot => vec![StoredOption::Snapshot],
            StoredOptions::List(list) => list,
        };
        let mut options = SinkOptions::default();
        for option in list {
            match option {
                StoredOption::Snapshot => options.has_snapshot = true,
                StoredOption::CommitInterval(us) => options.commit_interval_us = Some(us),
                StoredOption::RequestBytes(bytes) => options.request_bytes_max = Some(bytes),
                StoredOption::RequestChanges(count) => options.request_changes_max = Some(count),
                StoredOption::RequestTimeout(us) => options.request_timeout_us = Some(us),
                StoredOption::PortableJson => options.has_portable_json = true,
                StoredOption::Paused => options.is_paused = true,
                StoredOption::SkippedChange(change) => options.skipped_change = Some(change),
                StoredOption::Previous(previous) => options.previous = Some(previous),
                StoredOption::EnforcedKey => options.is_key_enforced = true,
                StoredOption::FirstAsOf(time) => options.first_as_of = Some(time),
            }
        }
        options
    }
}
