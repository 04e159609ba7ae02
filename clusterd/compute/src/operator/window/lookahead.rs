//! How far functions with IGNORE NULLS read behind a row: up to the n-th value that is not NULL.
//!
//! That holds for `lead`, and for `first_value` and `nth_value` over a frame that ends at UNBOUNDED
//! FOLLOWING. The values are counted from the end of the row's other distances on, which cover the
//! start of its frame and what it excludes. So a row never reads further, and may read less far.
//!
//! ```text
//! lead(v) IGNORE NULLS OVER (ORDER BY t)
//!
//! v     1 2 NULL NULL 5 6        2 and both NULLs read up to 5
//! ```
//!
//! What lies before a row needs no such distance: a checkpoint stands for it.

use super::extent::value;
use plan::window::Operand;
use repr::Row;

/// For each argument, how many more values have to be passed.
#[derive(Clone, Default)]
pub(super) struct Lookahead(Vec<(Operand, usize)>);

impl Lookahead {
    pub fn add(&mut self, argument: &Operand, values: usize) {
        self.0.push((argument.clone(), values));
    }

    /// Whether all values have been passed.
    pub fn is_over(&self) -> bool {
        self.0.iter().all(|(_, left)| *left == 0)
    }

    /// Passes a row with this many copies.
    pub fn pass(&mut self, row: &Row, copies: usize) {
        for (argument, left) in &mut self.0 {
            if !value(argument, row).is_null() {
                *left = left.saturating_sub(copies);
            }
        }
    }

    /// Whether the row has a value that counts.
    pub fn counts(&self, row: &Row) -> bool {
        let mut arguments = self.0.iter();
        arguments.any(|(argument, _)| !value(argument, row).is_null())
    }
}
