//! How dataflows read tables: a snapshot when they are created, then every commit.

use repr::SqlError;
use repr::{Diff, RowRef, ShardId, Timestamp};
use std::ops::Range;
use std::sync::Arc;
use storage::WorkerShare;
use table_engine::shard::RowSplits;

/// The tables as a replica reads them.
///
/// Implementations must keep the order: a commit is visible in every snapshot taken after it was
/// passed to [`crate::ReplicaHandle::commit`].
pub trait TableFeed: Send + Sync + 'static {
    /// The content of a shard from `as_of` on. The snapshot stays readable while it is held.
    ///
    /// # Errors
    /// If the shard does not exist or its history at `as_of` has been compacted.
    fn snapshot(
        &self,
        shard: ShardId,
        as_of: Timestamp,
    ) -> Result<Arc<dyn TableSnapshot>, FeedError>;

    /// As `snapshot`, with only the updates after a time.
    ///
    /// # Errors
    /// If the shard cannot be read at that time.
    fn changes(
        &self,
        shard: ShardId,
        after: Timestamp,
    ) -> Result<Arc<dyn TableSnapshot>, FeedError>;

    /// Says that work has arrived which may wait for the time of the tables. A feed that passes on every
    /// commit at once need not know.
    fn demand_time(&self) {}
}

/// All updates of one shard before an upper bound.
pub trait TableSnapshot: Send + Sync {
    /// Every update at a time before this one is in the snapshot.
    fn upper(&self) -> Timestamp;

    /// How many updates there are.
    fn updates(&self) -> usize;

    /// The [`WorkerShare::splits`] for so many workers.
    fn splits(&self, peers: usize) -> RowSplits;

    /// Starts a new pass over a share of the updates: (row, time, diff) in any order; times may be
    /// before the requested `as_of`. The rows have the first `arity` columns of the table: it may
    /// have got more since the dataflow was planned.
    fn scan(self: Arc<Self>, arity: usize, share: &WorkerShare) -> Box<dyn TableScan>;
}

/// One pass over a snapshot, in pieces.
pub trait TableScan {
    /// Visits about `rows_max` further updates, or none if they are still being read. False: that was the end.
    fn next_chunk(
        &mut self,
        rows_max: usize,
        visit: &mut dyn FnMut(RowRef<'_>, Timestamp, Diff),
    ) -> Result<bool, SqlError>;
}

/// One shard's updates from one commit or several.
#[derive(Clone)]
pub struct TableWrite {
    pub shard: ShardId,
    /// History before this time is lost: nothing that depends on the shard may be read before it
    /// any more.
    pub lost_before: Option<Timestamp>,
    pub updates: Written,
}

#[derive(Clone)]
pub enum Written {
    Rows(Arc<dyn TableUpdates>),
    /// Too many for memory. They are read like a snapshot.
    Segments(
        Arc<[table_engine::table::Segment]>,
        table_engine::shard::Layout,
    ),
}

/// Shared, immutable updates. All times are at or after the upper of the previous changes.
pub trait TableUpdates: Send + Sync {
    /// Number of rows; each has one update or more.
    fn rows(&self) -> usize;

    /// Visits the updates from time `from` on of a range of rows, of which it shows the first
    /// `arity` columns. At earlier times the table may have had fewer.
    fn visit(
        &self,
        rows: Range<usize>,
        from: Timestamp,
        arity: usize,
        visit: &mut dyn FnMut(RowRef<'_>, Timestamp, Diff),
    );
}

/// Rows that have the columns of every plan.
impl TableUpdates for Vec<(repr::Row, Timestamp, Diff)> {
    fn rows(&self) -> usize {
        self.len()
    }

    fn visit(
        &self,
        rows: Range<usize>,
        from: Timestamp,
        _arity: usize,
        visit: &mut dyn FnMut(RowRef<'_>, Timestamp, Diff),
    ) {
        for (row, ts, diff) in self[rows].iter().filter(|(_, ts, _)| *ts >= from) {
            visit(row.as_ref(), *ts, *diff);
        }
    }
}

/// What the dataflows receive for one applied commit, or when only time advances.
#[derive(Clone)]
pub struct TableChanges {
    /// No later commit has a time before this one.
    pub upper: Timestamp,
    pub writes: Vec<TableWrite>,
}

/// Why a snapshot is not available.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FeedError {
    #[error("{0} does not exist")]
    UnknownShard(ShardId),
    #[error("{shard} cannot be read at {as_of}: {reason}")]
    NotReadable {
        shard: ShardId,
        as_of: Timestamp,
        reason: String,
    },
    #[error("{shard} is readable from {since} on, not at {as_of}")]
    Forgotten {
        shard: ShardId,
        as_of: Timestamp,
        since: Timestamp,
    },
}
