//! Read holds in the leader's memory: they keep an export readable at a timestamp while a peek is
//! in progress.
//!
//! The table is shared: the peek path acquires and releases holds without asking the controller.
//! This is why compaction cannot overtake a peek: each export has one *frontier*, the highest grant
//! ever proposed. [`HoldTable::acquire`] checks `frontier <= ts` and registers the hold under one
//! lock. The controller raises the frontier under the same lock, at most up to the least hold. So
//! either the hold came first, and the grant stays at or below it, or the frontier did, and the
//! acquisition is refused.
//!
//! Exports whose frontier is the common one have no frontier of their own, so that one assignment
//! advances them all. Those with a hold get their own first, under the same lock.
//!
//! A hold is dropped when every replica has answered its peek or has been told to cancel it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use repr::{GlobalId, Timestamp};
use thiserror::Error;

/// Number of locks, chosen so that peeks of different exports seldom contend.
const STRIPES: u64 = 16;

/// Why a hold is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum HoldError {
    /// This node does not lead the CLUSTER, or its leader does not know the export.
    #[error("{id} is not known here")]
    Unknown { id: GlobalId },
    #[error("{id} is readable from {since} on, not at {ts}")]
    Lost {
        id: GlobalId,
        since: Timestamp,
        ts: Timestamp,
    },
}

/// The exports of a CLUSTER while this node leads it, and the holds on them.
#[derive(Debug)]
pub struct HoldTable {
    stripes: Vec<Mutex<Stripe>>,
    /// Number of exports opened so far.
    opened: AtomicU64,
}

#[derive(Debug, Default)]
struct Stripe {
    /// The number of each export's opening. It distinguishes the export from an earlier one with the
    /// same id, whose holds may still exist.
    exports: BTreeMap<GlobalId, u64>,
    /// The frontier of the exports that are not in `individual`. It is the same in all stripes.
    common: Timestamp,
    individual: BTreeMap<GlobalId, Timestamp>,
    /// Held timestamps, with the number of holds on each.
    holds: BTreeMap<(GlobalId, Timestamp), usize>,
}

impl Stripe {
    /// The export must be open.
    #[inline]
    fn frontier(&self, id: GlobalId) -> Timestamp {
        self.individual.get(&id).copied().unwrap_or(self.common)
    }

    fn since(&self, id: GlobalId) -> Option<Timestamp> {
        self.exports.contains_key(&id).then(|| self.frontier(id))
    }
}

fn holds_of(id: GlobalId) -> RangeInclusive<(GlobalId, Timestamp)> {
    (id, 0)..=(id, Timestamp::MAX)
}

fn stripe_of(id: GlobalId) -> usize {
    (id.0 % STRIPES) as usize
}

/// A stripe stays valid if a holder of its lock panics: each change is one insertion or assignment.
#[inline]
fn lock(stripe: &Mutex<Stripe>) -> MutexGuard<'_, Stripe> {
    stripe.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A promise that an export stays readable at `ts`. Dropping it releases the hold.
#[derive(Debug)]
pub struct ReadHold {
    table: Arc<HoldTable>,
    id: GlobalId,
    opening: u64,
    ts: Timestamp,
}

impl ReadHold {
    pub fn ts(&self) -> Timestamp {
        self.ts
    }
}

impl Drop for ReadHold {
    #[inline]
    fn drop(&mut self) {
        let mut stripe = self.table.stripe(self.id);
        if stripe.exports.get(&self.id) != Some(&self.opening) {
            return;
        }
        let key = (self.id, self.ts);
        debug_assert!(
            stripe.holds.contains_key(&key),
            "a hold is registered until it is dropped"
        );
        if let Some(count) = stripe.holds.get_mut(&key) {
            *count -= 1;
            if *count == 0 {
                stripe.holds.remove(&key);
            }
        }
    }
}

impl HoldTable {
    pub fn new() -> Arc<HoldTable> {
        Arc::new(HoldTable {
            stripes: (0..STRIPES).map(|_| Mutex::default()).collect(),
            opened: AtomicU64::new(0),
        })
    }

    #[inline]
    fn stripe(&self, id: GlobalId) -> MutexGuard<'_, Stripe> {
        lock(&self.stripes[stripe_of(id)])
    }

    /// Holds an export at a timestamp.
    ///
    /// # Errors
    /// If no leader on this node knows the export, or if history at the timestamp has been
    /// released.
    #[inline]
    pub fn acquire(self: &Arc<Self>, id: GlobalId, ts: Timestamp) -> Result<ReadHold, HoldError> {
        let mut stripe = self.stripe(id);
        let opening = *stripe.exports.get(&id).ok_or(HoldError::Unknown { id })?;
        let since = stripe.frontier(id);
        if ts < since {
            return Err(HoldError::Lost { id, since, ts });
        }
        *stripe.holds.entry((id, ts)).or_insert(0) += 1;
        drop(stripe);
        Ok(ReadHold {
            table: self.clone(),
            id,
            opening,
            ts,
        })
    }

    /// The time from which an export can be read, if it is known.
    pub fn since(&self, id: GlobalId) -> Option<Timestamp> {
        self.stripe(id).since(id)
    }

    /// Number of holds that have not been released.
    pub fn outstanding(&self) -> usize {
        let in_stripe = |stripe| lock(stripe).holds.values().sum::<usize>();
        self.stripes.iter().map(in_stripe).sum()
    }

    /// Starts serving an export from a frontier on, or raises its frontier.
    pub(crate) fn open(&self, id: GlobalId, frontier: Timestamp) {
        let mut stripe = self.stripe(id);
        if stripe.since(id).is_none_or(|since| since < frontier) {
            stripe.individual.insert(id, frontier);
        }
        let opening = || self.opened.fetch_add(1, Ordering::Relaxed);
        stripe.exports.entry(id).or_insert_with(opening);
    }

    /// The frontier of the exports that have none of their own.
    pub(crate) fn common(&self) -> Timestamp {
        lock(&self.stripes[0]).common
    }

    /// Raises the common frontier. The exports that `except` returns keep their frontiers. `except`
    /// gets the exports that have a hold or a frontier of their own, and must not use this table.
    ///
    /// All stripes are locked together, because a hold on one export also limits those that it imports.
    pub(crate) fn advance_common(
        &self,
        frontier: Timestamp,
        except: impl FnOnce(Vec<GlobalId>) -> BTreeSet<GlobalId>,
    ) -> BTreeSet<GlobalId> {
        let mut stripes: Vec<_> = self.stripes.iter().map(lock).collect();
        let special = stripes.iter().flat_map(|stripe| {
            let held = stripe.holds.keys().map(|(id, _)| id);
            held.chain(stripe.individual.keys()).copied()
        });
        let exceptions = except(special.collect());
        for id in &exceptions {
            let stripe = &mut stripes[stripe_of(*id)];
            if let Some(since) = stripe.since(*id) {
                stripe.individual.insert(*id, since);
            }
        }
        for stripe in &mut stripes {
            stripe.common = stripe.common.max(frontier);
            assert!(
                stripe
                    .holds
                    .keys()
                    .all(|(id, _)| stripe.individual.contains_key(id)),
                "the common frontier does not pass a hold"
            );
        }
        exceptions
    }

    /// Has the export follow the common frontier from now on, if it is there.
    pub(crate) fn join_common(&self, id: GlobalId) {
        let mut stripe = self.stripe(id);
        if stripe.frontier(id) == stripe.common {
            stripe.individual.remove(&id);
        }
    }

    /// Raises the frontier of an export to `wish`, but at most to the least hold. Returns the
    /// resulting frontier.
    pub(crate) fn advance_frontier(&self, id: GlobalId, wish: Timestamp) -> Option<Timestamp> {
        let mut stripe = self.stripe(id);
        let before = stripe.since(id)?;
        let least = stripe.holds.range(holds_of(id)).next();
        let least = least.map_or(Timestamp::MAX, |((_, ts), _)| *ts);
        let frontier = before.max(wish.min(least));
        assert!(
            frontier == before || (before..=least).contains(&frontier),
            "a frontier only advances, and not past a hold"
        );
        stripe.individual.insert(id, frontier);
        Some(frontier)
    }

    pub(crate) fn close(&self, id: GlobalId) {
        let mut stripe = self.stripe(id);
        stripe.exports.remove(&id);
        stripe.individual.remove(&id);
        stripe
            .holds
            .extract_if(holds_of(id), |_, _| true)
            .for_each(drop);
    }

    pub(crate) fn close_all(&self) {
        for stripe in &self.stripes {
            *lock(stripe) = Stripe::default();
        }
    }
}
