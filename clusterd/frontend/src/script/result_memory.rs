//! Counts the results of a request that has a single response. They count as one sum, because a pool
//! ignores small amounts, and a request may have thousands of statements.

use plan::memory::Reservation;
use repr::error::Result;
use session::statement::output::Output;
use session::{Session, limits};

/// Approximate size of a column's name and type.
const COLUMN_BYTES: usize = 128;

#[derive(Default)]
pub(super) struct ResultMemory {
    bytes: usize,
    reservation: Option<Reservation>,
}

impl ResultMemory {
    /// Reads the rows of a statement into memory, and counts them towards the limits of the session
    /// and the node.
    pub fn gather(&mut self, session: &Session, output: &mut Output) -> Result<()> {
        let Output::Rows(rows) = output else {
            return Ok(());
        };
        rows.gather(session.cancel(), session.memory())?;
        rows.set_reservation(None);
        rows.format = Some(Box::new(session.format_context()));
        self.bytes += rows.memory_bytes() + rows.desc.types.len() * COLUMN_BYTES;
        match session.memory().hold(&mut self.reservation, self.bytes) {
            // An error would tell the client that its committed write has had no effect.
            Err(_) if !limits::may_still_fail(session.txn(), rows) => Ok(()),
            held => held,
        }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Called when the results after the first [`ResultMemory::bytes`] have been discarded.
    pub fn return_to(&mut self, bytes: usize) {
        self.bytes = bytes;
        if let Some(reservation) = &mut self.reservation {
            reservation.shrink(bytes);
        }
    }

    /// Keeps the memory counted until the last rows of `outputs` are freed.
    pub fn attach(self, outputs: &mut [Output]) {
        for output in outputs.iter_mut().rev() {
            if let Output::Rows(rows) = output {
                return rows.set_reservation(self.reservation);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use plan::memory::Pool;

    #[test]
    fn discarded_results_leave_room_for_the_next_attempt() {
        let (pool, bytes) = (Pool::new(10 << 20), 6 << 20);
        let mut results = ResultMemory {
            bytes,
            reservation: None,
        };
        pool.hold(&mut results.reservation, bytes).unwrap();
        assert!(pool.hold(&mut None, bytes).is_err());
        results.return_to(0);
        pool.hold(&mut None, bytes).unwrap();
    }
}
