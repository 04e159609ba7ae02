//! Notes the transactions that apply has found `Stale`.
//!
//! Each flush and each load moves a table's horizon, which makes older proofs stale. Whoever does that
//! often looks here, and pauses so that a slow gateway can prove in between.

use parking_lot::Mutex;
use repr::{ShardId, Timestamp};
use state::command::{CatalogOp, Check, Token};
use state::{Command, Outcome, Txn};
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};

/// The number of stale transactions that are remembered, to recognize a second attempt.
const TOKENS_MAX: usize = 256;
/// For how long a table counts as starving its transactions.
const STARVING_US: u64 = 5_000_000;

#[derive(Default)]
pub(super) struct StaleCommits {
    any: AtomicBool,
    recent: Mutex<RecentAttempts>,
}

#[derive(Default)]
struct RecentAttempts {
    tokens: VecDeque<Token>,
    /// The tables of transactions that were stale twice, with the time of the last one.
    starving: BTreeMap<ShardId, Timestamp>,
}

impl StaleCommits {
    pub fn note(&self, command: &Command, outcomes: &[Outcome], now: Timestamp) {
        let Command::Batch(batch) = command else {
            return;
        };
        for (txn, outcome) in batch.txns.iter().zip(outcomes) {
            if matches!(outcome, Outcome::Stale { .. }) {
                self.any.store(true, Ordering::Relaxed);
                self.recent.lock().add(txn, now);
            }
        }
    }

    pub fn take_any(&self) -> bool {
        self.any.swap(false, Ordering::Relaxed)
    }

    /// Whether a transaction that concerns the table has recently been stale twice.
    pub fn is_starving(&self, shard: ShardId, now: Timestamp) -> bool {
        let recent = self.recent.lock();
        recent
            .starving
            .get(&shard)
            .is_some_and(|at| now < at + STARVING_US)
    }
}

impl RecentAttempts {
    fn add(&mut self, txn: &Txn, now: Timestamp) {
        if self.tokens.contains(&txn.token) {
            self.starving.retain(|_, at| now < *at + STARVING_US);
            self.starving
                .extend(proven_shards(txn).map(|shard| (shard, now)));
        } else {
            self.tokens.truncate(TOKENS_MAX - 1);
            self.tokens.push_front(txn.token);
        }
    }
}

/// The tables whose horizons can make the transaction stale.
fn proven_shards(txn: &Txn) -> impl Iterator<Item = ShardId> {
    let checked = txn.checks.iter().filter_map(|check| match check {
        Check::KeyUnchanged { shard, .. }
        | Check::RowsUnchanged { shard, .. }
        | Check::ColumnsUnchanged { shard, .. }
        | Check::KeyExists { shard, .. }
        | Check::KeyKept { shard, .. } => Some(*shard),
        Check::Proven(proof) => Some(proof.shard),
        Check::ShardUnchanged { .. }
        | Check::CatalogUnchanged { .. }
        | Check::SequenceUnchanged { .. }
        | Check::KeyReferenced { .. }
        | Check::KeyRemoved { .. }
        | Check::LocksHeld { .. }
        | Check::RightsUnchanged { .. }
        | Check::SchemaNamed { .. }
        | Check::Locks(_)
        | Check::Loaded(_) => None,
    });
    let requests = txn.catalog_ops.iter().filter_map(|op| {
        let CatalogOp::Lock(request) = op else {
            return None;
        };
        Some(request.choices.iter().flatten())
    });
    checked.chain(
        requests
            .flatten()
            .filter_map(|target| target.object.shard()),
    )
}
