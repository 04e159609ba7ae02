//! Connects the node's tables to its dataflows.

use crate::feed::{
    FeedError, TableChanges, TableFeed, TableScan, TableSnapshot, TableUpdates, TableWrite, Written,
};
use crate::replica::ReplicaHandle;
use repr::{Diff, Row, RowPacker, RowRef, ShardId, Timestamp};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use storage::{Event, History, HistoryScan, ReadError, Storage, WorkerShare};
use table_engine::shard::{Batch, Layout};

impl TableFeed for Storage {
    fn snapshot(
        &self,
        shard: ShardId,
        as_of: Timestamp,
    ) -> Result<Arc<dyn TableSnapshot>, FeedError> {
        Ok(Arc::new(history_of(self, shard, as_of)?))
    }

    fn changes(
        &self,
        shard: ShardId,
        after: Timestamp,
    ) -> Result<Arc<dyn TableSnapshot>, FeedError> {
        Ok(Arc::new(history_of(self, shard, after)?.without_content()))
    }
}

fn history_of(storage: &Storage, shard: ShardId, as_of: Timestamp) -> Result<History, FeedError> {
    match storage.history(shard, as_of) {
        Ok(history) => Ok(history),
        Err(ReadError::SinceBeyondTs { since, .. }) => Err(FeedError::Forgotten {
            shard,
            as_of,
            since,
        }),
        Err(error @ (ReadError::UnknownShard { .. } | ReadError::NotYet { .. })) => {
            Err(FeedError::NotReadable {
                shard,
                as_of,
                reason: error.to_string(),
            })
        }
    }
}

impl TableSnapshot for History {
    fn upper(&self) -> Timestamp {
        History::upper(self)
    }

    fn updates(&self) -> usize {
        History::updates(self)
    }

    fn splits(&self, peers: usize) -> table_engine::shard::RowSplits {
        History::splits(self, peers)
    }

    fn scan(self: Arc<Self>, arity: usize, share: &WorkerShare) -> Box<dyn TableScan> {
        Box::new(History::scan(&self, arity, share))
    }
}

impl TableScan for HistoryScan {
    fn next_chunk(
        &mut self,
        rows_max: usize,
        visit: &mut dyn FnMut(RowRef<'_>, Timestamp, Diff),
    ) -> Result<bool, repr::SqlError> {
        HistoryScan::next_chunk(self, rows_max, visit)
    }
}

/// Updates of a table's rows as they are stored.
struct Stored<U> {
    updates: U,
    layout: Layout,
}

impl TableUpdates for Stored<Arc<Batch>> {
    fn rows(&self) -> usize {
        self.updates.rows()
    }

    fn visit(
        &self,
        rows: Range<usize>,
        from: Timestamp,
        arity: usize,
        visit: &mut dyn FnMut(RowRef<'_>, Timestamp, Diff),
    ) {
        let mut buffer = RowPacker::new();
        self.updates.for_each(
            rows,
            #[inline(always)]
            |row, time, diff| {
                if time >= from {
                    visit(self.layout.first(row, arity, &mut buffer), time, diff);
                }
            },
        );
    }
}

impl TableUpdates for Stored<Vec<(Row, Timestamp, Diff)>> {
    fn rows(&self) -> usize {
        self.updates.len()
    }

    fn visit(
        &self,
        rows: Range<usize>,
        from: Timestamp,
        arity: usize,
        visit: &mut dyn FnMut(RowRef<'_>, Timestamp, Diff),
    ) {
        let mut buffer = RowPacker::new();
        let updates = self.updates[rows].iter();
        for (row, time, diff) in updates.filter(|(_, time, _)| *time >= from) {
            let row = self.layout.first(row.as_ref(), arity, &mut buffer);
            visit(row, *time, *diff);
        }
    }
}

impl ReplicaHandle {
    /// Passes an event of the tables to the dataflows. Events must be passed in order, after their
    /// changes are visible in [`Storage`].
    ///
    /// Call [`ReplicaHandle::tables_are_at`] before the first one.
    pub fn follow(&self, event: &Event) {
        match event {
            Event::Changes(changes) => {
                plan::outdated::note_rewrites(
                    changes.upper,
                    changes.layouts.values().map(Layout::filled),
                );
                let layout = |shard| changes.layouts.get(shard).cloned().unwrap_or_default();
                let rows = changes.writes.iter().map(|(shard, batch)| {
                    (
                        *shard,
                        Written::Rows(Arc::new(Stored {
                            updates: Arc::clone(batch),
                            layout: layout(shard),
                        })),
                    )
                });
                let segments = changes.segments.iter().map(|(shard, segment)| {
                    (
                        *shard,
                        Written::Segments([segment.clone()].into(), layout(shard)),
                    )
                });
                let writes = segments.chain(rows).map(|(shard, updates)| TableWrite {
                    shard,
                    lost_before: None,
                    updates,
                });
                self.commit(TableChanges {
                    upper: changes.upper,
                    writes: writes.collect(),
                });
            }
            Event::Jump(jump) => {
                let read: BTreeSet<ShardId> = self.shards_read();
                let writes =
                    read.into_iter().filter_map(|shard| {
                        let storage::ShardJump {
                            lost_before,
                            updates,
                            segments,
                            layout,
                        } = jump.shard(shard)?;
                        let segments = Written::Segments(segments.into(), layout.clone());
                        let rows = Written::Rows(Arc::new(Stored { updates, layout }));
                        Some([(lost_before, rows), (None, segments)].map(
                            |(lost_before, updates)| TableWrite {
                                shard,
                                lost_before,
                                updates,
                            },
                        ))
                    });
                self.commit(TableChanges {
                    upper: jump.to.upper(),
                    writes: writes.flatten().collect(),
                });
                self.jumped();
            }
        }
    }

    /// Tells the dataflows that the tables are complete before this time.
    pub fn tables_are_at(&self, upper: Timestamp) {
        plan::outdated::note_rewrites(upper, std::iter::empty());
        self.commit(TableChanges {
            upper,
            writes: vec![],
        });
    }
}
