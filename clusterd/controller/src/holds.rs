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
//! A hold is dropped when every replica has answered its peek or has been told to cancel it.

use std::collections::BTreeMap;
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
    stripes: Vec<Mutex<BTreeMap<GlobalId, Export>>>,
    /// Number of exports opened so far.
    opened: AtomicU64,
}

#[derive(Debug)]
struct Export {
    /// Distinguishes this export from an earlier one with the same id, whose holds may still exist.
    opening: u64,
    frontier: Timestamp,
    /// Held timestamps, with the number of holds on each.
    holds: BTreeMap<Timestamp, usize>,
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
        let Some(export) = stripe
            .get_mut(&self.id)
            .filter(|export| export.opening == self.opening)
        else {
            return;
        };
        debug_assert!(
            export.holds.contains_key(&self.ts),
            "a hold is registered until it is dropped"
        );
        if let Some(count) = export.holds.get_mut(&self.ts) {
            *count -= 1;
            if *count == 0 {
                export.holds.remove(&self.ts);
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

    /// A map stays valid if a holder of its lock panics: each change is one insertion or
    /// assignment.
    #[inline]
    fn stripe(&self, id: GlobalId) -> MutexGuard<'_, BTreeMap<GlobalId, Export>> {
        self.stripes[(id.0 % STRIPES) as usize]
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Holds an export at a timestamp.
    ///
    /// # Errors
    /// If no leader on this node knows the export, or if history at the timestamp has been
    /// released.
    #[inline]
    pub fn acquire(self: &Arc<Self>, id: GlobalId, ts: Timestamp) -> Result<ReadHold, HoldError> {
        let mut stripe = self.stripe(id);
        let export = stripe.get_mut(&id).ok_or(HoldError::Unknown { id })?;
        if ts < export.frontier {
            return Err(HoldError::Lost {
                id,
                since: export.frontier,
                ts,
            });
        }
        *export.holds.entry(ts).or_insert(0) += 1;
        let opening = export.opening;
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
        self.stripe(id).get(&id).map(|export| export.frontier)
    }

    /// Number of holds that have not been released.
    pub fn outstanding(&self) -> usize {
        let in_stripe = |stripe: &Mutex<BTreeMap<GlobalId, Export>>| {
            let stripe = stripe.lock().unwrap_or_else(PoisonError::into_inner);
            stripe
                .values()
                .flat_map(|export| export.holds.values())
                .sum::<usize>()
        };
        self.stripes.iter().map(in_stripe).sum()
    }

    /// Starts serving an export from a frontier on, or raises its frontier.
    pub(crate) fn open(&self, id: GlobalId, frontier: Timestamp) {
        let mut stripe = self.stripe(id);
        let export = stripe.entry(id).or_insert_with(|| Export {
            opening: self.opened.fetch_add(1, Ordering::Relaxed),
            frontier,
            holds: BTreeMap::new(),
        });
        export.frontier = export.frontier.max(frontier);
    }

    /// Raises the frontier of an export to `wish`, but at most to the least hold. Returns the
    /// resulting frontier.
    pub(crate) fn advance_frontier(&self, id: GlobalId, wish: Timestamp) -> Option<Timestamp> {
        let mut stripe = self.stripe(id);
        let export = stripe.get_mut(&id)?;
        let least = export
            .holds
            .keys()
            .next()
            .copied()
            .unwrap_or(Timestamp::MAX);
        let before = export.frontier;
        export.frontier = export.frontier.max(wish.min(least));
        assert!(
            export.frontier == before || (before..=least).contains(&export.frontier),
            "a frontier only advances, and not past a hold"
        );
        Some(export.frontier)
    }

    pub(crate) fn close(&self, id: GlobalId) {
        self.stripe(id).remove(&id);
    }

    pub(crate) fn close_all(&self) {
        let clear = |stripe: &Mutex<BTreeMap<GlobalId, Export>>| {
            stripe
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .clear()
        };
        self.stripes.iter().for_each(clear);
    }
}
