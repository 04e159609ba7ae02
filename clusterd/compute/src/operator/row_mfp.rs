//! Compiled MFPs as operators use them.

use crate::data::types::{T, WideDiff};
use crate::operator::outputs::Changes;
use repr::RowRef;
pub use row_mfp::{Block, BlockView, Pushed, RowMask, RowMfp, VectorType, View, rows_in};

pub trait ApplyToUpdate {
    /// Evaluates the row and adds the result to `out`, including errors. Returns the bytes of its rows.
    fn apply(&mut self, parts: &[RowRef<'_>], time: T, diff: WideDiff, out: &mut Changes) -> usize;
}

impl ApplyToUpdate for RowMfp {
    fn apply(&mut self, parts: &[RowRef<'_>], time: T, diff: WideDiff, out: &mut Changes) -> usize {
        let mut bytes = 0;
        let evaluated = self.for_each_change(
            parts,
            time,
            diff,
            #[inline(always)]
            |row, time, diff| {
                bytes += out.oks.push_with(
                    |_| {},
                    #[inline(always)]
                    |value| row.pack(0..row.arity(), value),
                    time,
                    diff,
                );
            },
        );
        if let Err(error) = evaluated {
            out.push_err(&error, time, diff);
        }
        bytes
    }
}
