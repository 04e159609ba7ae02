//! Writes that apply cannot check by itself, because the table or the writes are in parts.
//!
//! A [`Proof`] records the result of the check at a time. The proof still holds if no later update
//! concerns a row that the transaction deletes or a key that it adds. The tail shows that for any
//! time from the horizon on. Otherwise the outcome is `Stale`, and the gateway proves again.
//!
//! Apply cannot look into a load, so its proof holds only while the table is unchanged. To avoid
//! starvation, a stale load sets a *fence*, which makes the writes of other sessions stale for a
//! moment.

use std::sync::Arc;

use repr::{RowRef, ShardId, Timestamp};
use table_engine::shard::Shard;

use super::{Prepared, Sums, Writes, batch_of, checked_entries, invalid, split};
use crate::command::{Check, Load, Outcome, Proof, Txn};
use crate::state::State;
use crate::state::stage::StagedShard;

const FENCE_US: u64 = 1_000_000;

/// A transaction's writes to one shard.
pub(in crate::state) struct ShardWrites<'a> {
    pub(super) staged: Option<&'a StagedShard>,
    pub(super) writes: Writes<'a>,
    pub load: Option<&'a Load>,
}

impl ShardWrites<'_> {
    pub fn truncates(&self) -> bool {
        self.writes.truncate || self.staged.is_some_and(|staged| staged.truncate)
    }

    pub fn needs_proof(&self, shard: &Shard) -> bool {
        self.load.is_some() || shard.has_parts() && !self.truncates()
    }

    /// A shard with only the updates, without the load.
    pub fn into_batches(self, shard: &Shard, ts: Timestamp) -> Result<(Shard, Sums), Outcome> {
        let (mut own, mut sums, mut writes) = (shard.without_rows(), Sums::default(), self.writes);
        match self.staged.filter(|_| !writes.truncate) {
            Some(staged) if staged.known && staged.updates.is_defined_like(shard) => {
                let (batches, staged_sums) = staged.batches_at(ts);
                own.append(batches);
                sums = staged_sums;
            }
            Some(staged) => writes = writes.after(staged),
            None => {}
        }
        let entries = checked_entries(shard, &writes, ts)?;
        sums.add(shard.id, &entries);
        own.append(
            split(&entries)
                .iter()
                .filter(|some| !some.is_empty())
                .map(|some| batch_of(shard, some)),
        );
        Ok((own, sums))
    }
}

impl Txn {
    pub fn loads(&self) -> impl Iterator<Item = &Load> {
        self.checks.iter().filter_map(|check| {
            if let Check::Loaded(load) = check {
                Some(&**load)
            } else {
                None
            }
        })
    }

    pub fn loads_mut(&mut self) -> impl Iterator<Item = &mut Load> {
        self.checks.iter_mut().filter_map(|check| {
            if let Check::Loaded(load) = check {
                Some(&mut **load)
            } else {
                None
            }
        })
    }

    pub(in crate::state) fn proof(&self, shard: ShardId) -> Option<&Proof> {
        self.checks.iter().find_map(|check| {
            if let Check::Proven(proof) = check
                && proof.shard == shard
            {
                Some(&**proof)
            } else {
                None
            }
        })
    }
}

impl State {
    pub(in crate::state) fn stale(&self) -> Outcome {
        Outcome::Stale {
            index: self.applied,
        }
    }

    pub(super) fn prepare_proven(
        &self,
        txn: &Txn,
        shard: &Shard,
        all: ShardWrites<'_>,
        ts: Timestamp,
    ) -> Result<Prepared, Outcome> {
        let (clears, load, is_staged) = (all.truncates(), all.load, all.staged.is_some());
        let (own, mut sums) = all.into_batches(shard, ts)?;
        let holds = |proof: &&Proof| {
            clears
                || shard.created() == ts && shard.rows() == 0
                || shard.last_write() <= proof.at
                || !load.is_some_and(|load| may_conflict(shard, load))
                    && self.has_history(shard.id, proof.at)
                    && shard.horizon() <= proof.at
                    && !conflicts(shard, &own, proof.at, is_staged)
        };
        let proof = txn
            .proof(shard.id)
            .filter(holds)
            .ok_or_else(|| self.stale())?;
        if let Some(refusal) = &proof.refusal {
            let is_refusal = matches!(
                refusal,
                Outcome::UniqueViolation { .. } | Outcome::Invalid { .. }
            );
            return Err(if is_refusal {
                refusal.clone()
            } else {
                invalid("a proof has no verdict")
            });
        }
        if let Some(Load {
            forest, holders, ..
        }) = load
        {
            if !forest.is_consistent() || !self.may_have_parts(shard.id) {
                return Err(invalid("a load does not fit its table"));
            }
            if !clears && !shard.forest().accepts(forest) {
                return Err(self.stale());
            }
            if !self.private.written.contains(&shard.id) {
                self.check_new_parts(forest.parts(), holders)?;
            }
            let loaded = forest.sums();
            sums.merge(Sums {
                rows: loaded.count.into(),
                bytes: loaded.bytes.into(),
                content: loaded.hash,
            });
        }
        if clears {
            sums.merge(Sums::clearing(shard));
        }
        if i128::from(shard.rows()) + sums.rows < 0 || i128::from(shard.bytes) + sums.bytes < 0 {
            return Err(Outcome::missing_row(shard.id));
        }
        Ok(Prepared {
            shard: shard.id,
            clears,
            batches: own.batches().to_vec(),
            sums,
            load: load.cloned().map(Box::new),
        })
    }

    pub(super) fn is_fenced(&self, txn: &Txn, shard: &Shard, ts: Timestamp) -> bool {
        let fence = shard.stored().and_then(|stored| stored.header.fence);
        fence.is_some_and(|(until, owner)| {
            ts < until && owner != txn.token.session && !self.private.written.contains(&shard.id)
        })
    }

    /// Sets all fences of a stale transaction or none, so that two transactions cannot block each
    /// other.
    pub(super) fn set_fences(&mut self, txn: &Txn, ts: Timestamp) {
        let shards: Vec<_> = txn
            .loads()
            .filter_map(|load| {
                self.shard(load.shard)
                    .filter(|shard| may_conflict(shard, load))
            })
            .cloned()
            .collect();
        if shards.iter().all(|shard| !self.is_fenced(txn, shard, ts)) {
            for shard in shards {
                let stored = Arc::make_mut(&mut self.shards[&shard.id]).stored_mut(&self.store);
                stored.header.fence = Some((ts + FENCE_US, txn.token.session));
            }
        }
    }
}

fn may_conflict(shard: &Shard, load: &Load) -> bool {
    !shard.key_spaces().is_empty() || load.forest.has_deletions()
}

/// Whether a row that `own` deletes, or a key that it adds, has changed after `at`. Scanning either
/// side gives the same answer, however the rows are divided into batches.
fn conflicts(shard: &Shard, own: &Shard, at: Timestamp, is_large: bool) -> bool {
    let conflicts = |row: RowRef<'_>| {
        let mut keys = shard
            .key_spaces()
            .iter()
            .enumerate()
            .filter_map(|(space, keys)| Some((space, keys.key(row)?)));
        own.count_row(row) < 0 && shard.row_changed(row, at)
            || keys.any(|(space, key)| {
                own.count_key(space, key.as_ref(), key.hash64()) > 0
                    && shard.key_changed(space, key.as_ref(), at)
            })
    };
    if is_large {
        shard.entries_after(at).any(|entry| conflicts(entry.row))
    } else {
        own.batches()
            .iter()
            .any(|batch| (0..batch.rows()).any(|row| conflicts(batch.row(row))))
    }
}
