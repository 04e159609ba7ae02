//! The values that an MFP works on, in memory that is reused for every row.

use repr::{Datum, Row};

/// The literals, decoded once, followed by room for the values of one row.
pub struct Slots {
    /// After the literals, whatever earlier rows left: those may point to freed memory.
    values: Vec<Datum<'static>>,
    /// What the literals borrow from; it is never changed.
    _literals: Vec<Row>,
}

impl Slots {
    /// `count` slots, of which the first hold the rows' only datums.
    pub fn new(literals: Vec<Row>, count: usize) -> Slots {
        let mut values: Vec<Datum<'_>> = literals.iter().map(|row| row.column(0)).collect();
        values.resize(count, Datum::Null);
        // SAFETY: only the lifetime changes. The rows are on the heap, where they stay unchanged as
        // long as the values, and `for_row` lends those out for no longer than that.
        let values = unsafe { std::mem::transmute::<Vec<Datum<'_>>, Vec<Datum<'static>>>(values) };
        Slots {
            values,
            _literals: literals,
        }
    }

    /// All slots, for one row.
    ///
    /// # Safety
    /// The caller must not overwrite a literal, and must write any other slot before reading it.
    #[inline]
    pub unsafe fn for_row(&mut self) -> &mut [Datum<'_>] {
        let values = self.values.as_mut_slice();
        // SAFETY: only the lifetime changes. Values that do not live as long as `self` are never
        // read again, as the caller promises, and a datum has no destructor.
        unsafe { std::slice::from_raw_parts_mut(values.as_mut_ptr().cast(), values.len()) }
    }
}
