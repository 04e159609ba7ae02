//! Lets a long single statement finish beside the writers of the tables that it reads.
//!
//! After such a statement has lost to a writer, it locks these tables in SHARE mode for its next
//! attempt. Writers wait while it waits for the lock, which takes at most half the time of the lost
//! attempt, and while it holds the lock, which expires after one and a half times that. If an open
//! transaction keeps it from getting the lock, it closes the tables' commit gates for that time.

use super::locks::{close_gates, step_aside, try_within};
use catalog::Catalog;
use catalog::comment::Subject;
use planner::statement::privileges_to_lock;
use repr::error::Result;
use repr::{Feature, ShardId};
use session::Attempt;
use session::transaction::failure::{WaitManner, WantedLocks};
use state::lock::{Lock, LockMode, LockObject};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// A shorter attempt fits into the time for which any role may close a gate.
const LONG_ATTEMPT: Duration = Duration::from_millis(500);

pub fn is_long(attempt: &Attempt<'_>, lost: Duration) -> bool {
    lost > attempt.adapter.env().with_round_trips(LONG_ATTEMPT)
}

/// Makes the writers of these tables wait for the next attempt. `lost` is the time of the last one.
pub async fn take_priority(
    attempt: &mut Attempt<'_>,
    tables: BTreeSet<ShardId>,
    lost: Duration,
) -> Result<()> {
    let catalog = Arc::clone(attempt.adapter.env().storage().view().catalog());
    let may_lock = |shard: &ShardId| may_lock(&catalog, attempt.context.role(), *shard);
    if !catalog.level.has(Feature::ExpiringLocks) || !tables.iter().all(may_lock) {
        return close_gates(attempt, tables).await;
    }
    let expiring = |object: fn(ShardId) -> LockObject, mode| WantedLocks {
        locks: Vec::from_iter(tables.iter().map(|shard| Lock {
            object: object(*shard),
            mode,
        })),
        manner: WaitManner::Expiring(lost * 3 / 2),
    };
    step_aside(attempt);
    let shares = expiring(|shard| LockObject::Table { shard }, LockMode::Share);
    if !try_within(attempt, shares, lost / 4).await? {
        let gates = expiring(
            |shard| LockObject::CommitGate { shard },
            LockMode::Exclusive,
        );
        try_within(attempt, gates, lost / 4).await?;
    }
    Ok(())
}

/// Whether the role could make writers wait with LOCK TABLE.
fn may_lock(catalog: &Catalog, role: &str, shard: ShardId) -> bool {
    let table = catalog
        .items
        .owner_of(shard)
        .and_then(|id| catalog.item(id));
    let table = table.filter(|item| item.as_table().is_some());
    table
        .zip(catalog.role_by_name(role))
        .is_some_and(|(table, role)| {
            catalog.permits_any(
                &catalog.rights_of(role.id),
                &Subject::Item(table.id),
                privileges_to_lock(LockMode::Share),
            )
        })
}
