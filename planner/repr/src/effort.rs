//! Reports conversions whose cost does not follow the length of their input.
//!
//! The eight bytes of `1e131000` take milliseconds to read and 54 KB to keep, and an array or a
//! JSON text may have any number of them. Only the caller knows whether that is still wanted.

use crate::SqlError;
use std::sync::OnceLock;

/// Receives steps of about a nanosecond, and the bytes that the values read so far take. Its error
/// ends the conversion.
pub type EffortObserver = fn(steps: usize, bytes: usize) -> Result<(), SqlError>;

static OBSERVER: OnceLock<EffortObserver> = OnceLock::new();

/// Sets the observer of this process. The first one stays.
pub fn observe(observer: EffortObserver) {
    OBSERVER.get_or_init(|| observer);
}

/// Passes the work of a conversion to the observer.
///
/// # Errors
/// The conversion is to end.
pub fn report(steps: usize, bytes: usize) -> Result<(), SqlError> {
    OBSERVER.get().map_or(Ok(()), |report| report(steps, bytes))
}
