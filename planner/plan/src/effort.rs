//! Calls that take long can be ended in their middle.
//!
//! A row is evaluated on the thread that asked for it, and one call can take longer than the client
//! waits: a pattern over a long text, for example. Functions whose work grows faster than their
//! arguments report it (`effort`). On a session's thread that is when it is looked whether the
//! statement was cancelled or its time is up. A dataflow has nobody to ask, and all others of its
//! CLUSTER wait for the row: there the work has a limit.
//!
//! Many rows of moderate cost add up, so the steps are also counted across rows. A worker ends a
//! piece of work by that count ([`spent`]), and a statement checks its interrupt by it.
//!
//! The same goes for memory: large values are reported (`hold_row`), and count towards the
//! statement's pool.

use crate::memory::{PIECE, Pool, Reservation, limit_exceeded};
use repr::{SqlError, SqlState};
use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Tells whether an evaluation is still wanted.
pub trait Interrupt: Send + Sync {
    /// # Errors
    /// Why it is to end.
    fn check(&self) -> Result<(), SqlError>;

    /// The memory that it may use.
    fn pool(&self) -> Option<&Arc<Pool>> {
        None
    }
}

/// Maximum total size of the intermediate values of one row.
static ROW_BYTES_MAX: AtomicUsize = AtomicUsize::new(1 << 30);

/// Sets the limits of this process: the values of a row take at most `bytes_max`, in dataflows too,
/// and reading long numbers counts as work.
pub fn limit_rows(bytes_max: usize) {
    ROW_BYTES_MAX.fetch_min(bytes_max, Ordering::Relaxed);
    repr::effort::observe(|steps, bytes| {
        // Steps are counted by row, and sources convert values outside of any.
        let done = if crate::is_guarded() {
            effort(steps)
        } else {
            unlimited_effort(steps)
        };
        done.and_then(|()| hold_row(bytes))
    });
}

/// Steps between two looks at the interrupt: some milliseconds.
const STEPS_PER_CHECK: u64 = 1 << 20;
/// Steps that a row of a dataflow may take: some seconds.
const STEPS_MAX: u64 = 1 << 33;

thread_local! {
    static INTERRUPT: RefCell<Option<Arc<dyn Interrupt>>> = const { RefCell::new(None) };
    /// The reservation in the interrupt's pool for the largest row so far.
    static ROW: RefCell<Option<Reservation>> = const { RefCell::new(None) };
    /// Replaces all other limits of memory inside [`detached`].
    static DETACHED_BYTES_MAX: Cell<Option<usize>> = const { Cell::new(None) };
    /// Steps since the evaluation began.
    static STEPS: Cell<u64> = const { Cell::new(0) };
    /// Steps of all evaluations since [`take_spent`].
    static SPENT: Cell<u64> = const { Cell::new(0) };
}

/// Puts back what was there before, also after a panic.
struct RestoreInterrupt(Option<Arc<dyn Interrupt>>);

impl Drop for RestoreInterrupt {
    fn drop(&mut self) {
        INTERRUPT.set(self.0.take());
        ROW.take();
    }
}

/// Runs `work`, whose evaluations end when `interrupt` says so.
///
/// An error that comes from it may have become part of what `work` made, like any error of
/// evaluation: the caller asks `interrupt` once more before it uses or keeps that.
pub fn interruptible<R>(interrupt: Arc<dyn Interrupt>, work: impl FnOnce() -> R) -> R {
    let _before = RestoreInterrupt(INTERRUPT.replace(Some(interrupt)));
    work()
}

/// Puts back the state that [`detached`] has replaced, also after a panic.
struct Reattach {
    interrupt: Option<Arc<dyn Interrupt>>,
    steps: u64,
}

impl Drop for Reattach {
    fn drop(&mut self) {
        INTERRUPT.set(self.interrupt.take());
        STEPS.set(self.steps);
        DETACHED_BYTES_MAX.set(None);
    }
}

/// Evaluates one row within these limits alone. The result outlives the statement that this thread
/// runs, so it must not depend on that statement's cancellation or on the memory of this node.
pub(crate) fn detached<R>(steps_max: usize, bytes_max: usize, work: impl FnOnce() -> R) -> R {
    let _before = Reattach {
        interrupt: INTERRUPT.take(),
        steps: STEPS.replace(STEPS_MAX.saturating_sub(steps_max as u64)),
    };
    DETACHED_BYTES_MAX.set(Some(bytes_max));
    work()
}

/// This thread's interrupt, to pass to other threads that share its work.
pub fn current() -> Option<Arc<dyn Interrupt>> {
    INTERRUPT.with_borrow(Clone::clone)
}

/// Begins to count anew: the next row.
#[inline]
pub(crate) fn begin() {
    STEPS.set(0);
}

/// Reports steps of about a nanosecond.
///
/// # Errors
/// The evaluation is to end.
#[inline]
pub(crate) fn effort(steps: usize) -> Result<(), SqlError> {
    let of_row = STEPS.get().saturating_add(steps as u64);
    STEPS.set(of_row);
    if of_row > STEPS_MAX && current().is_none() {
        return Err(row_too_slow());
    }
    unlimited_effort(steps)
}

/// As [`effort`], for functions that never fail: there is no limit, but they end with the statement
/// that calls them.
///
/// # Errors
/// The evaluation is to end.
#[inline]
pub(crate) fn unlimited_effort(steps: usize) -> Result<(), SqlError> {
    let before = SPENT.get();
    let now = before.wrapping_add(steps as u64);
    SPENT.set(now);
    if before / STEPS_PER_CHECK == now / STEPS_PER_CHECK {
        return Ok(());
    }
    // A compiled block discards errors, and has the interpreter repeat the row. So the next step checks again.
    wanted().inspect_err(|_| SPENT.set(now | (STEPS_PER_CHECK - 1)))
}

/// The steps that this thread has reported since [`take_spent`].
#[inline]
pub fn spent() -> u64 {
    SPENT.get()
}

/// Returns [`spent`], and counts from zero again.
pub fn take_spent() -> u64 {
    SPENT.take()
}

/// Asks whether the evaluation is still wanted, for work of which nobody knows how long it will
/// take.
///
/// # Errors
/// It is to end.
pub(crate) fn wanted() -> Result<(), SqlError> {
    INTERRUPT.with_borrow(|interrupt| interrupt.as_ref().map_or(Ok(()), |i| i.check()))
}

/// Reports that the values of the current row take `bytes`, or are about to.
///
/// # Errors
/// 53200.
#[inline]
pub(crate) fn hold_row(bytes: usize) -> Result<(), SqlError> {
    if bytes < PIECE {
        Ok(())
    } else {
        hold_large_row(bytes)
    }
}

#[cold]
fn hold_large_row(bytes: usize) -> Result<(), SqlError> {
    if let Some(max) = DETACHED_BYTES_MAX.get() {
        return check_row_bytes(bytes, max);
    }
    // An error must not become a constant of a plan: there may be room when the plan runs.
    if let Some(checked) = crate::budget::check(bytes) {
        checked?;
    } else if let Some(interrupt) = current()
        && let Some(pool) = interrupt.pool()
    {
        interrupt.check()?;
        ROW.with_borrow_mut(|reservation| pool.hold(reservation, bytes))?;
    }
    check_row_bytes(bytes, ROW_BYTES_MAX.load(Ordering::Relaxed))
}

fn check_row_bytes(bytes: usize, max: usize) -> Result<(), SqlError> {
    if bytes <= max {
        Ok(())
    } else {
        Err(limit_exceeded(format!(
            "The values of one row take more than {max} bytes."
        )))
    }
}

#[cold]
fn row_too_slow() -> SqlError {
    SqlError::new(
        SqlState::PROGRAM_LIMIT_EXCEEDED,
        "a row of a dataflow takes too long to compute",
    )
    .with_hint("Compute it with a statement of its own, or from shorter values.")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scalar::{EvalCtx, Func, ScalarExpr};
    use repr::{Datum, Decimal, RowArena, SqlType};

    struct CancelCountdown(AtomicUsize);

    impl Interrupt for CancelCountdown {
        fn check(&self) -> Result<(), SqlError> {
            match self.0.fetch_sub(1, Ordering::Relaxed) {
                0 => Err(SqlError::new(SqlState::QUERY_CANCELED, "enough")),
                _ => Ok(()),
            }
        }
    }

    fn work() -> Result<(), SqlError> {
        (0..).try_for_each(|_| effort(1 << 18))
    }

    #[test]
    fn long_work_ends_when_it_is_not_wanted_or_too_much() {
        begin();
        let asked = Arc::new(CancelCountdown(AtomicUsize::new(2)));
        let ended = interruptible(asked, work).expect_err("interrupted");
        assert_eq!(ended.sqlstate, SqlState::QUERY_CANCELED);
        assert!(STEPS.get() < 5 * STEPS_PER_CHECK);
        // Nobody is asked any more.
        assert_eq!(
            work().expect_err("too much").sqlstate,
            SqlState::PROGRAM_LIMIT_EXCEEDED
        );
        begin();
        assert_eq!(effort(1), Ok(()));
    }

    #[test]
    fn an_interrupt_that_is_discarded_comes_again_with_the_next_step() {
        struct Cancelled;
        impl Interrupt for Cancelled {
            fn check(&self) -> Result<(), SqlError> {
                Err(SqlError::new(SqlState::QUERY_CANCELED, "enough"))
            }
        }
        begin();
        interruptible(Arc::new(Cancelled), || {
            assert!(work().is_err());
            assert!(effort(1).is_err() && effort(1).is_err());
        });
    }

    /// Calls a function of numerics; how many steps it has reported.
    fn steps_of(func: &str, args: &[&str], ty: SqlType) -> Result<u64, SqlError> {
        let arena = RowArena::new();
        let literal = |text: &&str| {
            let number = Decimal::parse(text).expect("a number");
            ScalarExpr::literal(number.to_datum(&arena), SqlType::Numeric(None))
        };
        let call = ScalarExpr::call(Func::get(func), args.iter().map(literal).collect(), ty);
        begin();
        call.eval(&EvalCtx::default(), &[], &arena)?;
        Ok(STEPS.get())
    }

    #[test]
    fn calculations_report_their_work_where_numbers_are_long() {
        let (long, half) = ("7".repeat(60_000), "3".repeat(30_000));
        let fraction = format!("1.{}", "7".repeat(1000));
        let steps = |func, args: &[&str]| steps_of(func, args, SqlType::Numeric(None)).expect(func);
        for func in ["decimal_add", "decimal_mul", "decimal_div", "decimal_mod"] {
            assert_eq!(steps(func, &["7", "3"]), 0, "{func}");
        }
        let cases: [(&str, &[&str], u64); 8] = [
            ("decimal_mul", &[&long, &half], 1 << 19),
            ("decimal_div", &[&long, &half], 1 << 20),
            ("decimal_mod", &[&long, &half], 1 << 20),
            ("decimal_sqrt", &[&half], 1 << 20),
            ("decimal_power", &["9", "30000"], 1 << 20),
            ("decimal_exp", &["5000"], 1 << 20),
            ("decimal_ln", &[&fraction], 1 << 17),
            ("decimal_gcd", &["1e2000", &half[..2000]], 1 << 16),
        ];
        for (func, args, least) in cases {
            assert!(steps(func, args) > least, "{func}");
            let short = vec!["7"; args.len()];
            assert!(steps(func, &short) < 1 << 12, "{func}");
        }
    }

    #[test]
    fn long_texts_are_made_in_parts_that_can_be_the_last() {
        let long = "añ".repeat(300_000);
        let text = |text: &str| ScalarExpr::literal(Datum::String(text), SqlType::Text);
        let calls = [
            ("text_reverse", vec![text(&long)], "ña".repeat(300_000)),
            (
                "translate",
                vec![text(&long), text("ñb"), text("xy")],
                "ax".repeat(300_000),
            ),
        ];
        for (func, args, made) in calls {
            let call = ScalarExpr::call(Func::get(func), args, SqlType::Text);
            let arena = RowArena::new();
            let value = call.eval(&EvalCtx::default(), &[], &arena);
            assert!(value == Ok(Datum::String(&made)), "{func}");
            let second = Arc::new(CancelCountdown(AtomicUsize::new(1)));
            let ended = interruptible(second, || {
                let value = call.eval(&EvalCtx::default(), &[], &arena);
                value.map(|_| ())
            });
            assert_eq!(ended.expect_err(func).sqlstate, SqlState::QUERY_CANCELED);
        }
    }

    #[test]
    fn calculations_with_long_numbers_end_when_they_are_not_wanted() {
        let long = "7".repeat(60_000);
        let cases: [(&str, &[&str], SqlType); 2] = [
            ("decimal_mul", &[&long, &long], SqlType::Numeric(None)),
            ("cast_to_text", &[&long], SqlType::Text),
        ];
        for (func, args, ty) in cases {
            let now = Arc::new(CancelCountdown(AtomicUsize::new(0)));
            let ended = interruptible(now, || steps_of(func, args, ty));
            assert_eq!(ended.expect_err(func).sqlstate, SqlState::QUERY_CANCELED);
        }
    }
}
