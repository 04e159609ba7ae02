//! The values that an MFP works on, in memory that is reused for every row.

use repr::{Datum, Row, RowRef};
use std::slice::from_raw_parts_mut;

/// The literals, decoded once, followed by room for the values of one row.
pub struct Slots {
    /// After the literals, whatever earlier rows left: those may point to freed memory.
    values: Vec<Datum<'static>>,
    /// Packed columns, of earlier rows too.
    slices: Vec<RowRef<'static>>,
    /// What the literals borrow from; it is never changed.
    literals: Vec<Row>,
}

impl Slots {
    /// `count` slots, which begin with the literals. Each of those is a row of one datum.
    pub fn new(literals: Vec<Row>, count: usize, slices: usize) -> Slots {
        let mut values: Vec<Datum<'_>> = literals.iter().map(|row| row.column(0)).collect();
        values.resize(count, Datum::Null);
        // SAFETY: only the lifetime changes. The rows are on the heap, where they stay unchanged as
        // long as the values, and `for_row` lends those out for no longer than that.
        let values = unsafe { std::mem::transmute::<Vec<Datum<'_>>, Vec<Datum<'static>>>(values) };
        Slots {
            values,
            slices: vec![RowRef::default(); slices],
            literals,
        }
    }

    pub fn literals(&self) -> &[Datum<'_>] {
        &self.values[..self.literals.len()]
    }

    /// All slots and slices, for one row.
    ///
    /// # Safety
    /// The caller must not overwrite a literal, and must write anything else before reading it.
    #[inline]
    pub unsafe fn for_row(&mut self) -> (&mut [Datum<'_>], &mut [RowRef<'_>]) {
        let Slots { values, slices, .. } = self;
        // SAFETY: only lifetimes change. What does not live as long as `self` is never read again,
        // as the caller promises, and has no destructor.
        unsafe {
            (
                from_raw_parts_mut(values.as_mut_ptr().cast(), values.len()),
                from_raw_parts_mut(slices.as_mut_ptr().cast(), slices.len()),
            )
        }
    }
}
