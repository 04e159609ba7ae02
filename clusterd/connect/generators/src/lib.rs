//! Load generators: sources that make up their rows. There are an auction house, TPC-H and NEXMark.
//!
//! What this is: functions from the number of a tick to rows, and a [`connect::Connector`] that
//! commits them on time. What this is not: it keeps no state beside its position, and draws no
//! random numbers that it could not draw again.
//!
//! # The life of one tick
//!
//! `source.rs` waits until the tick is due. It asks the generator (`auction.rs`, `tpch.rs`,
//! `nexmark.rs`) for the changes of this tick and of all others that are due, and commits them with
//! the new position (`position.rs`): the number of ticks, and the time at which the first began.
//! Another run that reads this position makes the same rows.
//!
//! # Caveats
//!
//! * The rows of a tick must stay the same in later releases: TPCH removes rows by making them
//!   again.
//! * Ticks that were missed are made up for, so that the times in rows stay near the clock.
//! * The comments of TPCH come from a smaller text than those of `dbgen`, so queries that search
//!   them have other answers.
//! * A table that is added later gets its rows in one transaction.

#![forbid(unsafe_code)]

mod auction;
mod generator;
mod nexmark;
mod position;
mod source;
mod tpch;

use connect::{Failure, FailureKind};
use repr::SqlType;

pub use source::Source;

/// The overhead that the database counts for each row.
const ROW_OVERHEAD_BYTES: u64 = 32;

/// Which rows a source makes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Kind {
    Auction,
    Tpch { scale_factor: f64 },
    Nexmark,
}

/// A table of a generator. All its columns are NOT NULL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Definition {
    pub name: &'static str,
    pub columns: Vec<(&'static str, SqlType)>,
    /// The primary key. Empty if there is none.
    pub key: Vec<usize>,
}

/// The tables that a generator can fill.
pub fn tables(kind: Kind) -> Vec<Definition> {
    match kind {
        Kind::Auction => auction::tables(),
        Kind::Tpch { .. } => tpch::tables(),
        Kind::Nexmark => nexmark::tables(),
    }
}

/// Checks the first rows of a generator before any is made.
///
/// # Errors
/// [`FailureKind::TooLarge`] if they would exceed `copy_bytes_max`, or cannot be numbered.
/// [`FailureKind::Final`] if a scale factor is so small that a table would be empty.
pub fn check_size(kind: Kind, copy_bytes_max: u64) -> Result<(), Failure> {
    use tpch::{SCALE_FACTOR_MAX, SCALE_FACTOR_MIN, SCALE_FACTOR_PER_GIB};
    let scale_max =
        SCALE_FACTOR_MAX.min(copy_bytes_max as f64 / f64::from(1 << 30) * SCALE_FACTOR_PER_GIB);
    match kind {
        Kind::Auction | Kind::Nexmark => Ok(()),
        Kind::Tpch { scale_factor } => match scale_factor {
            large if large > scale_max => Err(Failure::new(
                FailureKind::TooLarge,
                format!("the scale factor {large} of TPCH is too large"),
            )
            .with_hint(format!("Use a scale factor of at most {scale_max}."))),
            SCALE_FACTOR_MIN.. => Ok(()),
            _ => Err(Failure::new(
                FailureKind::Final,
                format!("the scale factor of TPCH must be at least {SCALE_FACTOR_MIN}"),
            )),
        },
    }
}
