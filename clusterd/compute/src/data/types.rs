//! The concrete types that all dataflows use.
//!
//! One data type (a packed [`repr::Row`]), one time, one difference, one arrangement. Each further type
//! through an arrangement or a join costs seconds of compile time, so new ones need a reason.
//! Errors are rows too ([`crate::data::error_row`]).

pub use crate::data::diff::WideDiff;
pub use crate::data::updates::{Append, Update, Updates};
use timely::dataflow::{Scope, Stream};

/// The timestamp of every dataflow.
///
/// Only the loop of a recursion has another time (`render::recursion`). Operators that rely on the
/// total order of this type say so; the others only use this alias.
pub type T = u64;

/// An update that owns its key and its value.
#[cfg(test)]
pub type KeyedUpdate = ((repr::Row, repr::Row), T, WideDiff);

pub type ScopeT<'s> = Scope<'s, T>;
/// A collection of rows, as a stream of its changes.
pub type Rows<'s> = Stream<'s, T, Updates>;

/// The sum of the differences.
#[inline]
pub fn total(updates: &[(T, WideDiff)]) -> WideDiff {
    if let [(_, diff)] = updates {
        return *diff;
    }
    updates
        .iter()
        .fold(WideDiff::ZERO, |sum, (_, diff)| sum + *diff)
}
