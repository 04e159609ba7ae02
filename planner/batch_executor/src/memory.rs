//! The memory of a query, and when its buffers have to spill.
//!
//! There are two limits. The hard one is that of the [`Ledger`]: state that cannot spill fails
//! there. The soft one is lower, and applies to all buffers of the query together. A buffer that
//! grows beyond it is *full*, and its operator moves on to disk. So is a buffer that the ledger
//! refuses, for example because other queries hold the pool.

use super::Limits;
use super::spill::file::SpillFile;
use super::spill::run::RunWriter;
use plan::memory::{Ledger, MemoryReservation};
use repr::SqlError;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};

/// A buffer may hold the soft limit divided by this, whatever the others hold. Otherwise one large
/// hash table would make all later operators write tiny runs.
const GUARANTEED_PART: usize = 8;
/// For the same reason, a buffer may hold this much even if the pool refuses it.
const UNCHARGED_BYTES_MAX: usize = 1 << 20;

#[derive(Clone)]
pub(super) struct QueryMemory {
    ledger: Ledger,
    /// `None`: the query cannot spill, and no buffer is ever full.
    soft: Option<Arc<SoftLimit>>,
    /// Counts the bytes that are written, for EXPLAIN ANALYZE.
    spilled: Option<Arc<AtomicU64>>,
}

struct SoftLimit {
    bytes_max: usize,
    held: AtomicUsize,
    file: Arc<SpillFile>,
    unmetered: Ledger,
}

impl QueryMemory {
    pub fn new(limits: &Limits<'_>) -> QueryMemory {
        let ledger = Ledger::new(limits.bytes_max, limits.pool);
        let soft = limits.spill.map(|spill| SoftLimit {
            bytes_max: spill.threshold_bytes,
            held: AtomicUsize::new(0),
            file: Arc::new(SpillFile::new(spill)),
            unmetered: ledger.clone(),
        });
        QueryMemory {
            ledger,
            soft: soft.map(Arc::new),
            spilled: None,
        }
    }

    /// The same memory, for an operator whose bytes are added to these totals.
    pub fn metered(&self, held: &Arc<AtomicUsize>, spilled: &Arc<AtomicU64>) -> QueryMemory {
        QueryMemory {
            ledger: self.ledger.adding_to(held),
            soft: self.soft.clone(),
            spilled: Some(Arc::clone(spilled)),
        }
    }

    /// For buffers that replace each other: their sum would say nothing.
    pub fn transient(&self) -> QueryMemory {
        let soft = self.soft.as_ref();
        QueryMemory {
            ledger: soft.map_or(&self.ledger, |soft| &soft.unmetered).clone(),
            ..self.clone()
        }
    }

    /// For one more buffer.
    pub fn held(&self) -> Reservation {
        let soft = self.soft.as_ref();
        Reservation {
            hard: self.ledger.held(),
            soft: self.soft.clone(),
            bytes: 0,
            refused: 0,
            counted: 0,
            count_every: soft.map_or(usize::MAX, |soft| soft.file.page_bytes),
            is_full: false,
        }
    }

    /// What a buffer can count on, unless the pool is exhausted.
    pub fn guaranteed_bytes(&self) -> usize {
        let soft = self.soft.as_ref();
        soft.map_or(usize::MAX, |soft| soft.guaranteed_bytes())
    }

    /// # Panics
    /// If the query cannot spill.
    pub fn writer(&self) -> RunWriter {
        let soft = self.soft.as_ref().expect("a buffer has been full");
        RunWriter::new(Arc::clone(&soft.file), self.spilled.clone())
    }
}

impl SoftLimit {
    fn guaranteed_bytes(&self) -> usize {
        (self.bytes_max / GUARANTEED_PART).max(1)
    }
}

/// What one buffer holds: given back when this is dropped.
pub(super) struct Reservation {
    hard: MemoryReservation,
    soft: Option<Arc<SoftLimit>>,
    bytes: usize,
    /// So many of the bytes are not in `hard`,
    refused: usize,
    /// and so many are in `soft`.
    counted: usize,
    count_every: usize,
    is_full: bool,
}

impl Reservation {
    /// For state that cannot spill.
    #[inline]
    pub fn add(&mut self, bytes: usize) -> Result<(), SqlError> {
        self.hard.add(bytes)?;
        self.note(bytes);
        Ok(())
    }

    /// For state whose owner checks [`Reservation::is_full`]. Fails only if the query cannot spill.
    #[inline]
    pub fn grow(&mut self, bytes: usize) -> Result<(), SqlError> {
        if self.refused > 0 {
            self.refused += bytes;
        } else if let Err(error) = self.hard.add(bytes) {
            if self.soft.is_none() {
                return Err(error);
            }
            self.hard.give_back(bytes);
            self.refused = bytes;
        }
        self.note(bytes);
        Ok(())
    }

    /// Stays true until [`Reservation::clear`].
    #[inline]
    pub fn is_full(&self) -> bool {
        self.is_full
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn give_back(&mut self, bytes: usize) {
        let refused = bytes.min(self.refused);
        self.refused -= refused;
        self.hard.give_back(bytes - refused);
        self.bytes -= bytes;
        self.count_at_most(self.bytes);
    }

    pub fn clear(&mut self) {
        if self.bytes > 0 {
            self.give_back(self.bytes);
        }
        self.is_full = false;
    }

    #[inline]
    fn note(&mut self, bytes: usize) {
        self.bytes += bytes;
        if self.bytes - self.counted >= self.count_every {
            self.count();
        }
    }

    #[cold]
    fn count(&mut self) {
        let Some(soft) = &self.soft else { return };
        let more = self.bytes - self.counted;
        self.counted = self.bytes;
        let all = soft.held.fetch_add(more, Relaxed) + more;
        self.is_full |= all > soft.bytes_max && self.bytes > soft.guaranteed_bytes();
        self.is_full |= self.refused > 0 && self.bytes > UNCHARGED_BYTES_MAX;
    }

    fn count_at_most(&mut self, bytes: usize) {
        if let Some(soft) = &self.soft
            && self.counted > bytes
        {
            soft.held.fetch_sub(self.counted - bytes, Relaxed);
            self.counted = bytes;
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.count_at_most(0);
    }
}
