//! The changes of a subscription at a [switch](super::switch) at time T: its new rows at T minus
//! its old rows at T - 1.
//!
//! For a subscription to the view itself, the view's CLUSTER has both as arrangements. It subtracts
//! them, and only the difference is sent. One dataflow reads all its inputs at one time, and the
//! new arrangement begins at T, so the old one's own changes at T are added:
//!
//! ```text
//! new(T) - old(T - 1)  =  (new(T) - old(T))  +  (old(T) - old(T - 1))
//! ```
//!
//! This method fails if the old definition has an error at T. Then, and for any other query, the
//! gateway reads both results and subtracts them in the node's memory for queries.

use super::switch::RunningStage;
use crate::adapter::Adapter;
use node::lead::SubscribeHandle;
use plan::Dataflow;
use protocol::SubscribeBatch;
use repr::error::Result;
use repr::{ClusterId, Diff, Row, SqlError, Timestamp};
use std::collections::BTreeMap;

pub(super) type Updates = Vec<(Timestamp, Row, Diff)>;

/// Subscriptions to the arrangements of a materialized view. Both end just after the switch.
pub struct Difference {
    pub cluster: ClusterId,
    pub catalog_version: u64,
    /// The changes of the old arrangement that the client lacks.
    pub old_changes: Dataflow,
    /// The new rows minus the old ones, at the switch.
    pub subtraction: Dataflow,
}

/// The changes up to and including the switch, as the CLUSTER computes them. They count towards
/// the node's memory for queries while they are collected.
pub(super) async fn in_cluster(adapter: &Adapter, difference: Difference) -> Result<Updates> {
    let (cluster, version) = (difference.cluster, difference.catalog_version);
    let mut updates = vec![];
    let (mut bytes, mut share) = (0, None);
    for dataflow in [difference.old_changes, difference.subtraction] {
        let handle = adapter.clusters().subscribe(cluster, dataflow, version);
        let (mut handle, mut is_complete) = (handle.await?, false);
        while !is_complete {
            let batch = next_batch(&mut handle).await?;
            bytes += batch.byte_len();
            adapter.memory().hold(&mut share, bytes)?;
            is_complete = batch.upper.is_none();
            updates.extend(batch.updates?);
        }
    }
    host::block_in_place(|| consolidate(&mut updates));
    Ok(updates)
}

/// Sorts by time and row, and adds up the counts of equal ones.
fn consolidate(updates: &mut Updates) {
    updates.sort_by(|a, b| (a.0, &a.1).cmp(&(b.0, &b.1)));
    updates.dedup_by(|next, kept| {
        let is_same = (next.0, &next.1) == (kept.0, &kept.1);
        if is_same {
            kept.2 = kept.2.wrapping_add(next.2);
        }
        is_same
    });
    updates.retain(|(_, _, count)| *count != 0);
}

/// Reads the old dataflow to its end, and the new one's first batch. Returns the changes from
/// `from` up to and including the switch, and the later ones that came with the new rows.
pub(super) async fn on_gateway(
    adapter: &Adapter,
    mut old: SubscribeHandle,
    new: &mut RunningStage,
    from: Timestamp,
) -> Result<(Updates, SubscribeBatch)> {
    let at = new.stage.as_of();
    let mut updates = vec![];
    let mut counts: BTreeMap<Row, Diff> = BTreeMap::new();
    let (mut bytes, mut share) = (0, None);
    loop {
        let batch = next_batch(&mut old).await?;
        bytes += batch.byte_len();
        adapter.memory().hold(&mut share, bytes)?;
        let changes = batch.updates?;
        host::block_in_place(|| {
            for (time, row, diff) in changes {
                updates.extend((time >= from).then(|| (time, row.clone(), diff)));
                let count = counts.entry(row).or_default();
                *count = count.wrapping_sub(diff);
            }
        });
        if batch.upper.is_none_or(|upper| upper >= at) {
            break;
        }
    }
    let first = next_batch(&mut new.handle).await?;
    adapter
        .memory()
        .hold(&mut share, bytes + first.byte_len())?;
    let mut rows = first.updates?;
    let later = rows.split_off(rows.partition_point(|(time, _, _)| *time <= at));
    host::block_in_place(|| {
        for (_, row, diff) in rows {
            let count = counts.entry(row).or_default();
            *count = count.wrapping_add(diff);
        }
        let changed = counts.into_iter().filter(|(_, count)| *count != 0);
        updates.extend(changed.map(|(row, count)| (at, row, count)));
    });
    let rest = SubscribeBatch {
        lower: at + 1,
        upper: first.upper,
        updates: Ok(later),
    };
    Ok((updates, rest))
}

async fn next_batch(handle: &mut SubscribeHandle) -> Result<SubscribeBatch> {
    let batch = handle.next().await;
    batch.unwrap_or_else(|| Err(SqlError::shutdown()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use repr::Datum;

    #[test]
    fn a_change_of_the_old_definition_at_the_switch_cancels_out() {
        let change = |time, n, count| (time, Row::pack([Datum::Int64(n)]), count);
        let old = [change(4, 1, 1), change(5, 1, 1), change(5, 2, 1)];
        let subtraction = [change(5, 1, -2), change(5, 2, -1), change(5, 3, 1)];
        let mut updates = [old, subtraction].concat();
        consolidate(&mut updates);
        let expected = [change(4, 1, 1), change(5, 1, -1), change(5, 3, 1)];
        assert_eq!(updates, expected);
    }
}
