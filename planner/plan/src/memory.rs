//! Accounts for the memory of queries against their limits.

use repr::{Diff, Row, SqlError, SqlState};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

/// How many times the limit of one step all of them may hold together: input and output of a step
/// are there at the same time.
const STEPS: usize = 2;
/// Bytes of a step that are not looked at together with those of the others.
const UNCOUNTED_MAX: usize = 64 * 1024;

/// The unit in which memory is taken from a pool. Smaller amounts are not counted.
pub(crate) const PIECE: usize = 1 << 20;

/// The bytes that a [`MemoryAccount`] holds without asking its pool: ordinary sessions go on
/// working while a query has the whole pool.
const UNCHARGED_MAX: usize = 8 << 20;

/// The memory that the queries of a process or of a session may hold together, their answers
/// included.
#[derive(Debug)]
pub struct Pool {
    held: AtomicUsize,
    bytes_max: AtomicUsize,
    /// A session's pool is a part of the process's.
    part_of: Option<Arc<Pool>>,
}

impl Pool {
    pub fn new(bytes_max: usize) -> Arc<Pool> {
        Arc::new(Pool {
            held: AtomicUsize::new(0),
            bytes_max: AtomicUsize::new(bytes_max),
            part_of: None,
        })
    }

    /// A part of this pool, which has no limit of its own yet.
    pub fn part(self: &Arc<Self>) -> Arc<Pool> {
        Arc::new(Pool {
            held: AtomicUsize::new(0),
            bytes_max: AtomicUsize::new(usize::MAX),
            part_of: Some(Arc::clone(self)),
        })
    }

    /// Sets the limit for future reservations. Existing ones stay.
    pub fn set_bytes_max(&self, bytes_max: usize) {
        self.bytes_max.store(bytes_max, Ordering::Relaxed);
    }

    pub fn bytes_max(&self) -> usize {
        let own = self.bytes_max.load(Ordering::Relaxed);
        let whole = self.part_of.as_ref().map(|whole| whole.bytes_max());
        own.min(whole.unwrap_or(usize::MAX))
    }

    /// Whether half of this pool, and of the one that it is a part of, would stay free if somebody
    /// held so much more. Less than a piece is not counted.
    pub fn can_spare(&self, bytes: usize) -> bool {
        let held = self.held.load(Ordering::Relaxed).saturating_add(bytes);
        (bytes < PIECE || held <= self.bytes_max.load(Ordering::Relaxed) / 2)
            && self.part_of.as_ref().is_none_or(|of| of.can_spare(bytes))
    }

    /// Counts what somebody holds, who has so much of it now. Less than a piece is not counted.
    ///
    /// # Errors
    /// 53200: others hold the rest.
    pub fn hold(
        self: &Arc<Self>,
        reservation: &mut Option<Reservation>,
        bytes: usize,
    ) -> Result<(), SqlError> {
        if bytes < PIECE {
            Ok(())
        } else {
            reservation
                .get_or_insert_with(|| Reservation::new(self))
                .reach(bytes)
        }
    }

    fn take(&self, bytes: usize) -> Result<(), SqlError> {
        let before = self.held.fetch_add(bytes, Ordering::Relaxed);
        let max = self.bytes_max.load(Ordering::Relaxed);
        let whose = match self.part_of {
            Some(_) => "session",
            None => "node",
        };
        let taken = if before.saturating_add(bytes) <= max {
            self.part_of.as_ref().map_or(Ok(()), |w| w.take(bytes))
        } else {
            Err(limit_exceeded(format!(
                "The queries of this {whose} may hold {max} bytes together."
            )))
        };
        if taken.is_err() {
            self.held.fetch_sub(bytes, Ordering::Relaxed);
        }
        taken
    }

    fn give_back(&self, bytes: usize) {
        self.held.fetch_sub(bytes, Ordering::Relaxed);
        if let Some(whole) = &self.part_of {
            whole.give_back(bytes);
        }
    }
}

/// Memory reserved in a pool, released on drop.
#[derive(Debug)]
pub struct Reservation {
    of: Arc<Pool>,
    bytes: usize,
}

impl Reservation {
    fn new(of: &Arc<Pool>) -> Reservation {
        Reservation {
            of: Arc::clone(of),
            bytes: 0,
        }
    }

    fn reach(&mut self, bytes: usize) -> Result<(), SqlError> {
        let more = bytes.saturating_sub(self.bytes) / PIECE * PIECE;
        if more > 0 {
            self.of.take(more)?;
            self.bytes += more;
        }
        Ok(())
    }

    /// Gives back what its holder, who has so much now, does not need any more.
    pub fn shrink(&mut self, bytes: usize) {
        let less = self.bytes.saturating_sub(bytes / PIECE * PIECE);
        if less > 0 {
            self.of.give_back(less);
            self.bytes -= less;
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if self.bytes > 0 {
            self.of.give_back(self.bytes);
        }
    }
}

/// Adds up many small things that a session keeps between statements, and holds their sum in a
/// pool.
#[derive(Debug)]
pub struct MemoryAccount(Mutex<(usize, Reservation)>);

/// An entry of a [`MemoryAccount`]: given back when this is dropped.
#[derive(Debug)]
pub struct Charge {
    of: Arc<MemoryAccount>,
    bytes: usize,
}

impl MemoryAccount {
    pub fn new(pool: &Arc<Pool>) -> Arc<MemoryAccount> {
        Arc::new(MemoryAccount(Mutex::new((0, Reservation::new(pool)))))
    }

    /// # Errors
    /// 53200: the pool has no room.
    pub fn charge(self: &Arc<Self>, bytes: usize) -> Result<Charge, SqlError> {
        let (sum, reservation) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        reservation.reach((*sum + bytes).saturating_sub(UNCHARGED_MAX))?;
        *sum += bytes;
        Ok(Charge {
            of: Arc::clone(self),
            bytes,
        })
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        let (sum, reservation) = &mut *self.of.0.lock().unwrap_or_else(PoisonError::into_inner);
        *sum -= self.bytes;
        reservation.shrink(sum.saturating_sub(UNCHARGED_MAX));
    }
}

/// The memory that one query holds, counted against its limits.
#[derive(Clone)]
pub struct Ledger(Arc<Counted>, Option<Arc<AtomicUsize>>);

struct Counted {
    held: AtomicUsize,
    step_max: usize,
    reservation: Option<Mutex<Reservation>>,
}

impl Ledger {
    /// A query whose steps may hold `step_max` bytes each.
    pub fn new(step_max: usize, pool: Option<&Arc<Pool>>) -> Ledger {
        let counted = Counted {
            held: AtomicUsize::new(0),
            step_max,
            reservation: pool.map(Reservation::new).map(Mutex::new),
        };
        Ledger(Arc::new(counted), None)
    }

    /// The same ledger, whose reservations add their bytes to `total` when they end.
    pub fn adding_to(&self, total: &Arc<AtomicUsize>) -> Ledger {
        Ledger(Arc::clone(&self.0), Some(Arc::clone(total)))
    }

    /// For one step more.
    pub fn held(&self) -> MemoryReservation {
        MemoryReservation {
            of: self.clone(),
            bytes: 0,
            counted: 0,
        }
    }

    fn count(&self, bytes: usize) -> Result<(), SqlError> {
        let Counted {
            held,
            step_max,
            reservation,
        } = &*self.0;
        let all = held.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let max = step_max.saturating_mul(STEPS);
        if all > max {
            return Err(limit_exceeded(format!(
                "The steps of the query hold more than {max} bytes together."
            )));
        }
        match reservation {
            Some(reservation) => reservation
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .reach(all),
            None => Ok(()),
        }
    }
}

/// The memory that one step holds, released on drop.
pub struct MemoryReservation {
    of: Ledger,
    bytes: usize,
    /// As much of it is in the ledger.
    counted: usize,
}

impl MemoryReservation {
    /// # Errors
    /// 53200: this is more than a step may hold, or all of them, or all queries.
    #[inline]
    pub fn add(&mut self, bytes: usize) -> Result<(), SqlError> {
        self.bytes += bytes;
        if self.bytes - self.counted < UNCOUNTED_MAX && self.bytes <= self.of.0.step_max {
            Ok(())
        } else {
            self.count()
        }
    }

    #[cold]
    fn count(&mut self) -> Result<(), SqlError> {
        let max = self.of.0.step_max;
        if self.bytes > max {
            return Err(limit_exceeded(format!(
                "A step of the query holds more than {max} bytes."
            )));
        }
        let more = self.bytes - self.counted;
        self.counted = self.bytes;
        self.of.count(more)
    }

    /// For what is no longer held.
    pub fn give_back(&mut self, bytes: usize) {
        self.bytes -= bytes;
        if let Some(less) = self.counted.checked_sub(self.bytes) {
            self.of.0.held.fetch_sub(less, Ordering::Relaxed);
            self.counted = self.bytes;
        }
    }

    pub fn add_row(&mut self, row: &Row) -> Result<(), SqlError> {
        self.add(size_of::<(Row, Diff)>() + row.heap_bytes())
    }
}

impl Drop for MemoryReservation {
    fn drop(&mut self) {
        self.of.0.held.fetch_sub(self.counted, Ordering::Relaxed);
        if let Some(total) = &self.of.1 {
            total.fetch_add(self.bytes, Ordering::Relaxed);
        }
    }
}

/// 53200, and why.
pub fn limit_exceeded(detail: String) -> SqlError {
    SqlError::new(SqlState::OUT_OF_MEMORY, "out of memory").with_detail(detail)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_share_what_there_is() {
        let pool = Pool::new(10 * PIECE);
        let (mut one, mut other) = (Reservation::new(&pool), Reservation::new(&pool));
        assert!(one.reach(6 * PIECE).is_ok());
        assert!(other.reach(4 * PIECE).is_ok());
        let refused = other.reach(5 * PIECE).expect_err("nothing is left");
        assert_eq!(refused.sqlstate, SqlState::OUT_OF_MEMORY);
        assert!(one.reach(7 * PIECE - 1).is_ok(), "little is not counted");
        one.shrink(2 * PIECE + 1);
        assert!(other.reach(8 * PIECE).is_ok());
        assert!(one.reach(3 * PIECE).is_err());
        drop(one);
        assert!(other.reach(10 * PIECE).is_ok());
        drop(other);
        assert_eq!(pool.held.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn a_session_has_a_limit_within_that_of_the_node() {
        let node = Pool::new(10 * PIECE);
        let (small, large) = (node.part(), node.part());
        small.set_bytes_max(2 * PIECE);
        let (mut one, mut other) = (Reservation::new(&small), Reservation::new(&large));
        assert!(one.reach(2 * PIECE).is_ok());
        assert!(one.reach(3 * PIECE).is_err());
        assert!(other.reach(9 * PIECE).is_err(), "the node has no more");
        assert!(other.reach(8 * PIECE).is_ok());
        assert_eq!(
            (small.bytes_max(), large.bytes_max()),
            (2 * PIECE, 10 * PIECE)
        );
        drop((one, other));
        let held = [&node, &small, &large].map(|pool| pool.held.load(Ordering::Relaxed));
        assert_eq!(held, [0; 3]);
    }
}
