//! A transition between two states without the log entries in between.

use std::sync::Arc;

use repr::{Diff, Row, ShardId, Timestamp};
use state::State;
use table_engine::shard::Layout;
use table_engine::shard::SnapshotCursor;
use table_engine::table::Segment;

/// The state changed in one step, because a snapshot was installed or a listener was too slow.
#[derive(Clone)]
pub struct Jump {
    /// The last state that the listener has processed.
    pub from: Arc<State>,
    pub to: Arc<State>,
}

/// The effect of a jump on one shard.
#[derive(Clone, Debug)]
pub struct ShardJump {
    /// If set, the history in between is lost, and nothing may be read before this time any more. A
    /// listener must discard its own history up to here *before* it applies the updates, which
    /// contain the whole difference at this time.
    pub lost_before: Option<Timestamp>,
    /// Sorted by row and time. All times are after the previous state. The rows are as they are
    /// stored.
    pub updates: Vec<(Row, Timestamp, Diff)>,
    /// Instead of `updates`, if the table has parts.
    pub segments: Vec<Segment>,
    pub layout: Layout,
}

impl Jump {
    /// The changes of one shard; `None` if it no longer exists.
    pub fn shard(&self, id: ShardId) -> Option<ShardJump> {
        let (to, since) = (self.to.shard(id)?, self.to.since(id)?);
        let (from, seen) = (self.from.shard(id), self.from.last_ts());
        let lost_before = (from.is_some() && since > seen).then_some(since);
        let mut jump = ShardJump {
            lost_before,
            updates: vec![],
            segments: vec![],
            layout: to.layout().clone(),
        };
        if let Some(from) = from.filter(|_| since > seen && to.last_write() > seen) {
            match (
                from.table().memory_cursor(seen),
                to.table().memory_cursor(since),
            ) {
                (Some(old), Some(new)) => jump.updates = difference(old, new, since),
                _ => {
                    jump.segments = vec![
                        from.table().content(seen).retracted_at(since),
                        to.table().content(since),
                    ]
                }
            }
        }
        let after = lost_before.unwrap_or(seen);
        if to.is_in_memory(after) {
            jump.updates.extend(to.updates_after(after));
            jump.updates.sort();
        } else {
            jump.segments.extend(to.table().changes(after));
        }
        Some(jump)
    }
}

/// The updates at time `since` that turn the old content into the new content at `since`.
fn difference(
    mut old: SnapshotCursor,
    mut new: SnapshotCursor,
    since: Timestamp,
) -> Vec<(Row, Timestamp, Diff)> {
    let mut take_old = || old.next_stored().map(|(row, diff)| (row.to_row(), diff));
    let mut take_new = || new.next_stored().map(|(row, diff)| (row.to_row(), diff));
    let (mut before, mut after) = (take_old(), take_new());
    let mut out = vec![];
    loop {
        let order = match (&before, &after) {
            (None, None) => return out,
            (Some(_), None) => std::cmp::Ordering::Less,
            (None, Some(_)) => std::cmp::Ordering::Greater,
            (Some((old, _)), Some((new, _))) => old.cmp(new),
        };
        let gone = if order.is_le() {
            std::mem::replace(&mut before, take_old())
        } else {
            None
        };
        let come = if order.is_ge() {
            std::mem::replace(&mut after, take_new())
        } else {
            None
        };
        let diff =
            come.as_ref().map_or(0, |(_, diff)| *diff) - gone.as_ref().map_or(0, |(_, diff)| *diff);
        if let Some((row, _)) = come.or(gone)
            && diff != 0
        {
            out.push((row, since, diff));
        }
    }
}
