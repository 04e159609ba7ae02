//! The sort keys of the trees of a table. These encodings are part of the format of parts.

use std::sync::Arc;

use parts::Entry;
use repr::{Datum, Diff, Row, RowArena, RowRef, SqlType, Timestamp};
use serde::{Deserialize, Serialize};

use super::Layout;

/// Number of bytes of leading columns before the hash. This prefix keeps ascending values together.
const LEADING_BYTES: usize = 24;
/// A larger value is not encoded just for its first bytes.
const LEADING_VALUE_BYTES_MAX: usize = 256;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum TreeKey {
    /// For rows without a primary key: their first values, and a hash.
    Hashed,
    Columns(Arc<[KeyColumn]>),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct KeyColumn {
    pub(super) column: usize,
    /// The value in rows that were stored before the column was added.
    pub(super) missing: Option<Row>,
    /// The type, if it has trailing blanks that a constraint ignores.
    pub(super) trimmed: Option<SqlType>,
}

pub(super) fn has_padding(ty: &SqlType) -> bool {
    match ty {
        SqlType::Char(length) => length.is_none(),
        SqlType::Array(element) => has_padding(element),
        other => other
            .fields()
            .is_some_and(|fields| fields.iter().any(has_padding)),
    }
}

impl TreeKey {
    /// SQL's order of these columns.
    pub fn ordered_by(columns: &[usize], layout: &Layout) -> TreeKey {
        let of = |&column: &usize| KeyColumn {
            column,
            missing: layout.value(column).cloned(),
            trimmed: None,
        };
        TreeKey::Columns(columns.iter().map(of).collect())
    }

    /// None if it is hashed.
    pub fn columns(&self) -> Vec<usize> {
        match self {
            TreeKey::Hashed => vec![],
            TreeKey::Columns(columns) => columns.iter().map(|of| of.column).collect(),
        }
    }

    pub fn starts_with(&self, other: &TreeKey) -> bool {
        matches!((self, other), (TreeKey::Columns(all), TreeKey::Columns(first)) if all.starts_with(first))
    }

    /// Replaces `out` by the key of a stored row.
    fn encode(&self, row: RowRef<'_>, out: &mut Vec<u8>) {
        out.clear();
        let TreeKey::Columns(columns) = self else {
            let mut small = row
                .iter()
                .take_while(|datum| datum.packed_bytes_max() <= LEADING_VALUE_BYTES_MAX);
            while out.len() < LEADING_BYTES
                && let Some(datum) = small.next()
            {
                sort_key::push(datum, out);
            }
            out.truncate(LEADING_BYTES);
            out.extend(xxhash_rust::xxh3::xxh3_64(row.as_bytes()).to_be_bytes());
            return;
        };
        for KeyColumn {
            column,
            missing,
            trimmed,
        } in columns.iter()
        {
            let mut datums = row.iter();
            datums.skip_n(*column);
            let datum = datums
                .next()
                .or_else(|| missing.as_ref()?.iter().next())
                .unwrap_or(Datum::Null);
            match trimmed {
                None => sort_key::push(datum, out),
                Some(ty) => sort_key::push(datum.key_canonical(ty, &RowArena::new()), out),
            }
        }
    }

    pub fn of_row(&self, row: RowRef<'_>) -> Vec<u8> {
        let mut key = Vec::with_capacity(2 * LEADING_BYTES);
        self.encode(row, &mut key);
        key
    }
}

/// Divides the rows of a table into ranges, in the same way whatever its batches and parts are.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RowSplits {
    /// `None`: the stored bytes of the rows.
    pub key: Option<TreeKey>,
    /// Ascending.
    pub bounds: Arc<[Vec<u8>]>,
}

impl RowSplits {
    pub fn range_of(&self, stored: RowRef<'_>, buffer: &mut Vec<u8>) -> usize {
        let key = self.key.as_ref().map_or(stored.as_bytes(), |key| {
            key.encode(stored, buffer);
            &buffer[..]
        });
        self.bounds.partition_point(|bound| **bound <= *key)
    }
}

/// The common prefix of the keys with these leading values.
pub(crate) fn encode_values<'a>(values: impl IntoIterator<Item = Datum<'a>>) -> Vec<u8> {
    let mut key = Vec::with_capacity(2 * LEADING_BYTES);
    values
        .into_iter()
        .for_each(|value| sort_key::push(value, &mut key));
    key
}

/// How rows become the entries of one tree. The row tree has `(row key, row)`, and each other one
/// `(key, row key)`. So an update that changes neither key cancels out there.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Projection {
    pub key: TreeKey,
    /// `None` in the row tree.
    pub row_key: Option<TreeKey>,
}

impl Projection {
    pub fn new(key: &TreeKey, row_key: &TreeKey) -> Projection {
        Projection {
            key: key.clone(),
            row_key: (key != row_key).then(|| row_key.clone()),
        }
    }

    #[inline]
    pub fn entry<'a>(
        &self,
        row: RowRef<'a>,
        time: Timestamp,
        diff: Diff,
        buffers: &'a mut [Vec<u8>; 2],
    ) -> Entry<'a> {
        let [key, value] = buffers;
        self.key.encode(row, key);
        let value = self.row_key.as_ref().map_or(row.as_bytes(), |row_key| {
            row_key.encode(row, value);
            &value[..]
        });
        Entry {
            key,
            value,
            time,
            diff,
        }
    }
}
