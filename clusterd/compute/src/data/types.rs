//! The concrete types that all dataflows use.
//!
//! One data type (a packed [`Row`]), one time, one difference, one arrangement. Each further type
//! through an arrangement or a join costs seconds of compile time, so new ones need a reason.
//! Errors are rows too ([`crate::data::error_row`]).

pub use crate::data::diff::WideDiff;
use repr::Row;
use timely::dataflow::{Scope, Stream};

/// The timestamp of every dataflow.
///
/// Only the loop of a recursion has another time (`render::recursion`). Operators that rely on the
/// total order of this type say so; the others only use this alias.
pub type T = u64;

/// A change of a collection.
pub type Update = (Row, T, WideDiff);
/// A change of a collection whose rows are split into key and value.
pub type KeyedUpdate = ((Row, Row), T, WideDiff);

pub type ScopeT<'s> = Scope<'s, T>;
/// A collection of rows, as a stream of its changes.
pub type Rows<'s> = Stream<'s, T, Vec<Update>>;
pub type KeyedRows<'s> = Stream<'s, T, Vec<KeyedUpdate>>;

/// The sum of the differences.
pub fn total(updates: &[(T, WideDiff)]) -> WideDiff {
    updates
        .iter()
        .fold(WideDiff::ZERO, |sum, (_, diff)| sum + *diff)
}
