//! Limits on parsing and planning: the statement's time, its memory, and the stack.
//!
//! A short text can stand for a huge plan, and in more ways than any list of special cases covers.
//! So the work itself is measured. [`within`] runs it; the allocator ([`CountingAllocator`]) counts
//! what the thread allocates meanwhile; and the functions that every pass over a tree calls, such
//! as [`crate::Mir::children`], call [`checkpoint`].
//!
//! Most passes cannot fail, so a checkpoint ends the work by unwinding to [`within`], without the
//! panic hook. That is sound because planning changes nothing but its own trees. Code in between
//! may catch the unwinding, but cannot undo it: every later checkpoint unwinds again, and `within`
//! returns the error.
//!
//! Outside of `within` a checkpoint does nothing.

mod allocator;

pub use allocator::CountingAllocator;

use crate::effort::{Interrupt, interruptible};
use crate::memory::{PIECE, Reservation};
use crate::stack;
use repr::SqlError;
use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

/// Checkpoints between two questions to the interrupt.
const CHECKPOINTS_PER_CHECK: u32 = 256;

thread_local! {
    static BUDGET: RefCell<Option<Budget>> = const { RefCell::new(None) };
    /// When the budget is checked next; `None` if there is none.
    static NEXT: Cell<Option<NextCheck>> = const { Cell::new(None) };
}

#[derive(Clone, Copy)]
struct NextCheck {
    checkpoints: u32,
    allocated: isize,
}

struct Budget {
    interrupt: Arc<dyn Interrupt>,
    /// The bytes that the thread had allocated when the work began.
    allocated: isize,
    reservation: Option<Reservation>,
    exceeded: Option<SqlError>,
}

/// The payload with which a checkpoint unwinds.
struct Exceeded;

/// Runs `work`, and ends it early if `interrupt` says so, or if it needs more memory than the pool
/// of `interrupt` has, or too much stack. The reservation stands for the memory that the result keeps.
///
/// # Errors
/// That of `interrupt`; 53200; 54001.
pub fn within<T>(
    interrupt: Arc<dyn Interrupt>,
    work: impl FnOnce() -> T,
) -> Result<(T, Option<Reservation>), SqlError> {
    stack::check()?;
    let outer = BUDGET.replace(Some(Budget {
        interrupt: Arc::clone(&interrupt),
        allocated: allocator::allocated(),
        reservation: None,
        exceeded: None,
    }));
    let outer_next = NEXT.replace(Some(NextCheck::from_now()));
    let done = catch_unwind(AssertUnwindSafe(|| interruptible(interrupt, work)));
    NEXT.set(outer_next);
    let mut budget = BUDGET.replace(outer).expect("it was set above");
    match (done, budget.exceeded.take()) {
        (_, Some(error)) => Err(error),
        (Err(panic), None) => resume_unwind(panic),
        (Ok(result), None) => {
            budget.hold(0)?;
            Ok((result, budget.reservation))
        }
    }
}

/// Ends the work of [`within`] if it has exceeded a limit.
#[inline]
pub fn checkpoint() {
    let Some(mut next) = NEXT.get() else {
        return;
    };
    if next.checkpoints == 0 || allocator::allocated() > next.allocated || stack::is_low() {
        return check_or_unwind(0);
    }
    next.checkpoints -= 1;
    NEXT.set(Some(next));
}

/// As [`checkpoint`], before `bytes` are allocated at once.
pub fn reserve(bytes: usize) {
    if bytes >= PIECE {
        check_or_unwind(bytes);
    }
}

/// The memory that a copy of a value takes.
pub fn bytes_of<T: Clone>(value: &T) -> usize {
    let before = allocator::allocated();
    let _copy = std::hint::black_box(value.clone());
    usize::try_from(allocator::allocated() - before).unwrap_or(0)
}

#[cold]
fn check_or_unwind(more: usize) {
    // A destructor must not unwind while another unwinding is under way.
    if matches!(check(more), Some(Err(_))) && !std::thread::panicking() {
        resume_unwind(Box::new(Exceeded));
    }
}

/// Checks all limits, with room for `more` bytes. `None` outside of [`within`].
pub(crate) fn check(more: usize) -> Option<Result<(), SqlError>> {
    BUDGET.with_borrow_mut(|budget| {
        let budget = budget.as_mut()?;
        if budget.exceeded.is_none() {
            let checked = stack::check().and_then(|()| budget.interrupt.check());
            budget.exceeded = checked.and_then(|()| budget.hold(more)).err();
        }
        let mut next = NextCheck::from_now();
        if budget.exceeded.is_some() {
            next.checkpoints = 0;
        }
        NEXT.set(Some(next));
        Some(budget.exceeded.clone().map_or(Ok(()), Err))
    })
}

impl NextCheck {
    fn from_now() -> NextCheck {
        NextCheck {
            checkpoints: CHECKPOINTS_PER_CHECK,
            allocated: allocator::allocated() + PIECE as isize,
        }
    }
}

impl Budget {
    fn hold(&mut self, more: usize) -> Result<(), SqlError> {
        let Some(pool) = self.interrupt.pool() else {
            return Ok(());
        };
        let bytes = usize::try_from(allocator::allocated() - self.allocated).unwrap_or(0);
        let bytes = bytes.saturating_add(more);
        if let Some(reservation) = &mut self.reservation {
            reservation.shrink(bytes);
        }
        pool.hold(&mut self.reservation, bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::Pool;
    use repr::SqlState;
    use std::hint::black_box;

    #[global_allocator]
    static ALLOCATOR: CountingAllocator<std::alloc::System> = CountingAllocator(std::alloc::System);

    struct Statement {
        pool: Arc<Pool>,
        is_cancelled: bool,
    }

    impl Interrupt for Statement {
        fn check(&self) -> Result<(), SqlError> {
            if self.is_cancelled {
                Err(SqlError::new(SqlState::QUERY_CANCELED, "cancelled"))
            } else {
                Ok(())
            }
        }

        fn pool(&self) -> Option<&Arc<Pool>> {
            Some(&self.pool)
        }
    }

    fn statement(is_cancelled: bool) -> Arc<Statement> {
        let pool = Pool::new(10 * PIECE);
        Arc::new(Statement { pool, is_cancelled })
    }

    fn sqlstate(is_cancelled: bool, work: impl FnOnce()) -> SqlState {
        let done = within(statement(is_cancelled), work);
        done.expect_err("a limit").sqlstate
    }

    fn spin() {
        (0..10_000).for_each(|_| checkpoint());
    }

    #[test]
    fn work_ends_at_each_limit() {
        assert_eq!(sqlstate(true, spin), SqlState::QUERY_CANCELED);
        let mut kept = vec![];
        let grow = || {
            for _ in 0..100 {
                kept.push(vec![0u8; PIECE]);
                checkpoint();
            }
        };
        assert_eq!(sqlstate(false, grow), SqlState::OUT_OF_MEMORY);
        assert!(kept.len() <= 12, "{}", kept.len());
        fn recurse(depth: u64) {
            checkpoint();
            if depth > 0 {
                recurse(black_box(depth - 1));
                black_box([0u8; 256]);
            }
        }
        let thread = std::thread::Builder::new().stack_size(32 << 20);
        let deep = thread.spawn(|| sqlstate(false, || recurse(u64::MAX)));
        assert_eq!(
            deep.expect("a thread").join().expect("no panic"),
            SqlState::STATEMENT_TOO_COMPLEX
        );
    }

    #[test]
    fn catching_the_unwinding_does_not_help() {
        assert_eq!(
            sqlstate(true, || drop(catch_unwind(spin))),
            SqlState::QUERY_CANCELED
        );
        // There is no budget any more.
        spin();
    }

    #[test]
    fn a_result_counts_until_its_share_is_dropped() {
        let statement = statement(false);
        let large = || within(statement.clone(), || black_box(vec![0u8; 6 * PIECE]));
        let first = large().expect("there is room");
        assert_eq!(bytes_of(&first.0), 6 * PIECE);
        assert!(large().is_err());
        drop(first);
        assert!(large().is_ok());
    }
}
