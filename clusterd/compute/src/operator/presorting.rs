//! Has the rows of a group arrive nearly in the order in which its state keeps them.
//!
//! Each row gets an abbreviated order key (see `ordered`). The trace sorts by it, which is several times as
//! fast as inserting rows into `SortedRows` at random. Results do not depend on that order. An operator that
//! reads only a part of a group needs the exact order, and so the whole key.

use super::keying::{Keyer, Keying};
use super::row_mfp::{RowMfp, View};
use crate::data::ordered::OrderKey;
use crate::data::types::{T, Updates, WideDiff};
use plan::Mfp;
use plan::mir::ColumnOrder;

/// As [`Keying::split`]. The order refers to the columns of the value, which becomes the payload.
pub fn presorted(mfp: Mfp, key_arity: usize, order: &[ColumnOrder]) -> Keying {
    keying(mfp, key_arity, order, true)
}

/// As [`presorted`], with whole order keys.
pub fn sorted(mfp: Mfp, key_arity: usize, order: &[ColumnOrder]) -> Keying {
    keying(mfp, key_arity, order, false)
}

fn keying(mut mfp: Mfp, key_arity: usize, order: &[ColumnOrder], abbreviates: bool) -> Keying {
    let sorted = Vec::from_iter(
        order
            .iter()
            .map(|term| mfp.projection[key_arity + term.column]),
    );
    mfp.projection.splice(key_arity..key_arity, sorted);
    let keyer = Presorting {
        key_arity,
        terms: order.to_vec(),
        abbreviates,
        key: OrderKey::default(),
    };
    Keying::new(
        RowMfp::with_values(&mfp, key_arity..key_arity + order.len()),
        vec![Box::new(keyer)],
    )
}

struct Presorting {
    key_arity: usize,
    terms: Vec<ColumnOrder>,
    abbreviates: bool,
    key: OrderKey,
}

impl Keyer for Presorting {
    fn add(&mut self, row: &View<'_, '_>, time: T, diff: WideDiff, out: &mut Updates) -> usize {
        self.key.begin(0);
        for (column, term) in (self.key_arity..).zip(&self.terms) {
            self.key.push(row.value(column), term.desc, term.nulls_last);
        }
        if self.abbreviates {
            self.key.abbreviate();
        }
        let payload = self.key_arity + self.terms.len()..row.arity();
        out.push_with(
            |key| row.pack(0..self.key_arity, key),
            |value| {
                self.key.finish(value);
                row.pack(payload, value);
            },
            time,
            diff,
        )
    }

    fn is_one_to_one(&self) -> bool {
        true
    }
}
