//! The rows of a section in which the result of `min` or `max` comes first (see `sections`).

use crate::data::ordered::{self, OrderKey};
use crate::data::types::Append;
use repr::{Datum, RowPacker, RowRef};

#[derive(Clone, Copy)]
pub struct Extreme {
    section: usize,
    is_greatest: bool,
}

impl Extreme {
    pub fn least(section: usize) -> Extreme {
        Extreme {
            section,
            is_greatest: false,
        }
    }

    pub fn greatest(section: usize) -> Extreme {
        Extreme {
            section,
            is_greatest: true,
        }
    }

    pub fn section(self) -> usize {
        self.section
    }

    /// The value is the payload only if the order key does not determine it. Of equal values, `min` is the
    /// least by its bytes, and `max` the greatest.
    #[inline(always)]
    pub fn encode(
        self,
        datum: &Datum<'_>,
        order: &mut OrderKey,
        payload: &mut RowPacker,
        out: &mut impl Append,
    ) {
        if ordered::pack_integer_key(self.section, datum, self.is_greatest, out) {
            return;
        }
        order.begin(self.section);
        order.push(datum, self.is_greatest, true);
        if !datum.is_null() && sort_key::is_decodable(*datum) {
            return order.finish(out);
        }
        payload.clear();
        payload.push(*datum);
        if self.is_greatest {
            order.push_inverted(payload.as_row_ref());
        }
        order.finish(out);
        out.append_row(payload.as_row_ref());
    }

    /// Appends the value of a row.
    pub fn decode(self, row: RowRef<'_>, order: &mut OrderKey, out: &mut RowPacker) {
        match ordered::payload(row) {
            value if value.is_empty() => order.unpack_first(row, self.is_greatest, out),
            value => out.extend_row(value),
        }
    }
}
