//! Ends a recursion before it overflows the stack.
//!
//! A thread remembers the shallowest place at which it has asked. The distance from there is what
//! the recursion has used so far.

use repr::{SqlError, SqlState};
use std::cell::Cell;

/// Half of the stack of a node's threads (`host::STACK_BYTES`). The other half is for recursion
/// that cannot fail, such as `Clone` and `Drop`; limits on the depth of trees bound that.
const USED_BYTES_MAX: usize = 16 << 20;

thread_local! {
    /// Stacks grow towards lower addresses on all supported platforms.
    static SHALLOWEST: Cell<usize> = const { Cell::new(0) };
}

/// To be called at each level of a recursion whose depth a user decides.
///
/// # Errors
/// 54001 if it must not go deeper.
#[inline]
pub fn check() -> Result<(), SqlError> {
    if is_low() { Err(too_deep()) } else { Ok(()) }
}

#[inline]
pub(crate) fn is_low() -> bool {
    let marker = 0u8;
    let here = std::ptr::from_ref(&marker).addr();
    let shallowest = SHALLOWEST.get().max(here);
    SHALLOWEST.set(shallowest);
    shallowest - here > USED_BYTES_MAX
}

#[cold]
fn too_deep() -> SqlError {
    SqlError::new(
        SqlState::STATEMENT_TOO_COMPLEX,
        "stack depth limit exceeded",
    )
    .with_hint("Split the statement, or nest it less deeply.")
}
