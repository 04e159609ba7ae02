//! Index-only reads: the columns that a query needs are decoded from an entry `(key, row key)`, so its
//! row is not fetched.
//!
//! ```text
//! index on (customer) WHERE state = 'open', primary key (id)
//!
//! entry (7, 41)     ->     id = 41, customer = 7, state = 'open', and NULL elsewhere
//! ```

use std::collections::BTreeSet;

use plan::ScalarExpr;
use repr::{Datum, Row, RowPacker, RowRef};

use super::TreeKey;

/// Where each column of a row is found in the entries of one tree.
pub(crate) struct Covering {
    origins: Vec<Origin>,
    /// How many leading values are decoded of the key, and of the row key.
    decoded: [usize; 2],
}

enum Origin {
    /// A position in the key (0) or in the row key (1).
    Entry {
        half: usize,
        at: usize,
    },
    Constant(Row),
}

/// Memory that [`Covering::row`] uses again for each entry.
#[derive(Default)]
pub(crate) struct CoveringBuffers {
    halves: [RowPacker; 2],
    row: RowPacker,
}

impl Covering {
    /// `None` if the entries lack one of the columns.
    pub fn new(
        key: &TreeKey,
        row_key: &TreeKey,
        columns: &BTreeSet<usize>,
        arity: usize,
    ) -> Option<Covering> {
        let (of_key, constants) = match key {
            // Other expressions are evaluated again, for which the row is needed.
            TreeKey::Computed(computed) => {
                let (parts, filter) = (computed.index().key(), computed.index().filter());
                let parts = parts
                    .iter()
                    .map(ScalarExpr::as_column)
                    .collect::<Option<_>>()?;
                (
                    parts,
                    filter.iter().map(fixed_value).collect::<Option<_>>()?,
                )
            }
            TreeKey::Hashed | TreeKey::Columns(_) => (untrimmed_columns(key), vec![]),
            TreeKey::Inverted(_) => return None,
        };
        let (halves, mut decoded) = ([of_key, untrimmed_columns(row_key)], [0; 2]);
        let origin = |column| {
            if !columns.contains(&column) {
                return Some(Origin::Constant(Row::pack([Datum::Null])));
            }
            if let Some((_, value)) = constants.iter().find(|(of, _)| *of == column) {
                return Some(Origin::Constant(Row::pack([*value])));
            }
            (0..2).find_map(|half| {
                let at = halves[half].iter().position(|of| *of == column)?;
                decoded[half] = decoded[half].max(at + 1);
                Some(Origin::Entry { half, at })
            })
        };
        let origins = (0..arity).map(origin).collect::<Option<_>>()?;
        Some(Covering { origins, decoded })
    }

    /// `None` if a value cannot be decoded, because its type has equal values that are not identical.
    pub fn row<'b>(
        &self,
        entry: [&[u8]; 2],
        buffers: &'b mut CoveringBuffers,
    ) -> Option<RowRef<'b>> {
        let CoveringBuffers { halves, row } = buffers;
        for ((bytes, values), count) in entry.into_iter().zip(&mut *halves).zip(self.decoded) {
            values.clear();
            (0..count).try_fold(bytes, |rest, _| sort_key::unpack_first(rest, values))?;
        }
        row.clear();
        for origin in &self.origins {
            match origin {
                Origin::Entry { half, at } => row.push(halves[*half].as_row_ref().column(*at)),
                Origin::Constant(value) => row.extend_row(value.as_ref()),
            }
        }
        Some(row.as_row_ref())
    }
}

fn untrimmed_columns(key: &TreeKey) -> Vec<usize> {
    let columns = key
        .key_columns()
        .iter()
        .take_while(|of| of.trimmed.is_none());
    columns.map(|of| of.column).collect()
}

/// The column to which a condition leaves only one value, with that value.
fn fixed_value(condition: &ScalarExpr) -> Option<(usize, Datum<'_>)> {
    let (column, value) = match condition {
        ScalarExpr::Call { func, args, .. } => match (func.name(), &args[..]) {
            ("eq", [column, value]) => (column, value.as_literal()?),
            ("is_null", [column]) => (column, Datum::Null),
            ("not", [column]) => (column, Datum::FALSE),
            _ => return None,
        },
        column => (column, Datum::TRUE),
    };
    sort_key::is_decodable(value).then_some((column.as_column()?, value))
}
