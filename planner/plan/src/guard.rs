//! A panic while an expression is evaluated is an error of that expression, never the end of a
//! thread or process.
//!
//! A function with a bug meets the value that shows it sooner or later. In a dataflow that would
//! end the process, and, as the view is rendered again after every start, each of its starts.
//! Instead the row becomes an error, as for a division by zero.
//!
//! Nothing here costs a function call anything: the name of the function is noted while the stack
//! unwinds.

use crate::effort;
use repr::{SqlError, SqlState};
use std::any::Any;
use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};

thread_local! {
    /// The innermost function that a panic has left since the last one was caught.
    static LEFT_BY_PANIC: Cell<Option<&'static str>> = const { Cell::new(None) };
    /// Within [`guarded`].
    static GUARDED: Cell<bool> = const { Cell::new(false) };
}

/// Evaluates; a panic becomes an error XX000 that names the function and says what it said.
///
/// Whatever `evaluate` changes must stay sound if it stops half-way: scratch space that is cleared
/// before its next use does.
#[inline]
pub fn guarded<R>(evaluate: impl FnOnce() -> Result<R, SqlError>) -> Result<R, SqlError> {
    let outer = GUARDED.replace(true);
    if !outer {
        effort::begin();
    }
    let result = catch_unwind(AssertUnwindSafe(evaluate));
    GUARDED.set(outer);
    match result {
        Ok(result) => result,
        Err(payload) => Err(panicked(&*payload)),
    }
}

/// Whether a panic of this thread would become an error now. For the process's panic hook, which is
/// asked before: a view may have a million rows that its function fails for.
pub fn is_guarded() -> bool {
    GUARDED.get()
}

#[cold]
fn panicked(payload: &(dyn Any + Send)) -> SqlError {
    let what = match LEFT_BY_PANIC.take() {
        Some(function) => format!("internal error in function {function}"),
        None => "internal error in the evaluation of an expression".to_owned(),
    };
    let said = payload
        .downcast_ref::<&str>()
        .map(|s| (*s).to_owned())
        .or_else(|| payload.downcast_ref::<String>().cloned());
    SqlError::new(SqlState::INTERNAL_ERROR, what).with_optional_detail(said)
}

/// Calls `f` on behalf of a function; if it panics, the function is named in the error.
#[inline(always)]
pub(crate) fn blaming<R>(function: &'static str, f: impl FnOnce() -> R) -> R {
    let blame = PanicLocationGuard(function);
    let result = f();
    std::mem::forget(blame);
    result
}

/// Dropped only by a panic.
struct PanicLocationGuard(&'static str);

impl Drop for PanicLocationGuard {
    #[cold]
    fn drop(&mut self) {
        if LEFT_BY_PANIC.get().is_none() {
            LEFT_BY_PANIC.set(Some(self.0));
        }
    }
}

/// Parses or plans. A bug that some statement shows is an error of that statement: its session goes
/// on.
pub fn without_panic<T>(plan: impl FnOnce() -> Result<T, SqlError>) -> Result<T, SqlError> {
    catch_unwind(AssertUnwindSafe(plan)).unwrap_or_else(|payload| {
        let text = payload.downcast_ref::<&str>().map(|s| (*s).to_owned());
        let text = text.or_else(|| payload.downcast_ref::<String>().cloned());
        let message = "internal error while the statement was planned";
        Err(SqlError::new(SqlState::INTERNAL_ERROR, message).with_detail(text.unwrap_or_default()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_is_an_error_of_the_statement() {
        let error = without_panic::<()>(|| panic!("column {}", 3)).unwrap_err();
        assert_eq!(error.sqlstate, SqlState::INTERNAL_ERROR);
        assert_eq!(error.detail.as_deref(), Some("column 3"));
        assert_eq!(without_panic(|| Ok(1)), Ok(1));
    }

    #[test]
    fn a_panic_becomes_an_error_that_names_the_innermost_function() {
        let twice = || {
            guarded(|| {
                blaming("outer", || {
                    blaming("fine", || 1);
                    blaming("inner", || -> Result<(), SqlError> { panic!("at {}", 7) })
                })
            })
        };
        for _ in 0..2 {
            let error = twice().expect_err("it panicked");
            assert_eq!(error.sqlstate, SqlState::INTERNAL_ERROR);
            assert_eq!(error.message, "internal error in function inner");
            assert_eq!(error.detail.as_deref(), Some("at 7"));
        }
        let unnamed = guarded(|| -> Result<(), SqlError> { panic!("plain") });
        assert_eq!(
            unnamed.expect_err("it panicked").message,
            "internal error in the evaluation of an expression"
        );
        assert_eq!(guarded(|| Ok(3)), Ok(3));
    }

    #[test]
    fn a_thread_is_guarded_until_the_outermost_evaluation_ends() {
        assert!(!is_guarded());
        let outer = guarded(|| {
            let inner = guarded(|| -> Result<(), SqlError> { panic!("caught") });
            assert!(inner.is_err());
            Ok(is_guarded())
        });
        assert_eq!(outer, Ok(true));
        assert!(!is_guarded());
    }
}
