//! The sort keys of the trees of a table. These encodings are part of the format of parts.

use std::sync::Arc;

use parts::Entry;
use plan::{ComputedIndex, KeyOutcome};
use repr::{Datum, Diff, Row, RowArena, RowPacker, RowRef, SqlType, Timestamp};
use serde::{Deserialize, Serialize};

use super::terms::OVERSIZED;
use super::{Layout, Term, Terms};

/// Number of bytes of leading columns before the hash. This prefix keeps ascending values together.
const LEADING_BYTES: usize = 24;
/// A larger value is not encoded just for its first bytes.
const LEADING_VALUE_BYTES_MAX: usize = 256;
/// An inverted tree repeats a row's key for each term, so it keeps only this many of its bytes.
pub(crate) const ROW_KEY_BYTES_MAX: usize = 256;
/// No value's encoding starts with this byte. Alone, it is the key of a row whose expressions fail.
pub(crate) const AFTER_ALL_VALUES: u8 = 0xff;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum TreeKey {
    /// For rows without a primary key: their first values, and a hash.
    Hashed,
    Columns(Arc<[KeyColumn]>),
    /// Expressions give the key or the terms, and select the rows. From feature level 3 on.
    Computed(ComputedKey),
    /// A row has an entry for each term of a column. From feature level 3 on.
    Inverted(Arc<KeyColumn>),
}

/// The expressions of an index, over stored rows.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ComputedKey {
    index: Arc<ComputedIndex>,
    inputs: Arc<[KeyColumn]>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct KeyColumn {
    pub(super) column: usize,
    /// The value in rows that were stored before the column was added.
    pub(super) missing: Option<Row>,
    /// The type, if it has trailing blanks that a constraint ignores.
    pub(super) trimmed: Option<SqlType>,
}

impl KeyColumn {
    fn new(column: usize, layout: &Layout) -> KeyColumn {
        KeyColumn {
            column,
            missing: layout.value(column).cloned(),
            trimmed: None,
        }
    }

    /// The value in a stored row, not trimmed.
    #[inline]
    pub(super) fn value<'a>(&'a self, row: RowRef<'a>) -> Datum<'a> {
        stored_value(row, self.column)
            .or_else(|| self.missing.as_ref()?.iter().next())
            .unwrap_or(Datum::Null)
    }
}

#[inline]
fn stored_value(row: RowRef<'_>, column: usize) -> Option<Datum<'_>> {
    let mut datums = row.iter();
    datums.skip_n(column);
    datums.next()
}

impl ComputedKey {
    pub(super) fn index(&self) -> &ComputedIndex {
        &self.index
    }

    /// Replaces `key` by the values of a stored row's key.
    pub(super) fn evaluate(&self, row: RowRef<'_>, key: &mut RowPacker) -> KeyOutcome {
        let values = self.inputs.iter().map(|column| column.value(row));
        self.index.evaluate(values, key)
    }
}

fn key_columns(columns: &[usize], layout: &Layout) -> Arc<[KeyColumn]> {
    let of = |column: &usize| KeyColumn::new(*column, layout);
    columns.iter().map(of).collect()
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
        TreeKey::Columns(key_columns(columns, layout))
    }

    pub(crate) fn computed(index: &Arc<ComputedIndex>, layout: &Layout) -> TreeKey {
        let inputs = index.input_columns().map(|at| KeyColumn::new(at, layout));
        TreeKey::Computed(ComputedKey {
            inputs: inputs.collect(),
            index: Arc::clone(index),
        })
    }

    pub(crate) fn inverted(column: usize, layout: &Layout) -> TreeKey {
        TreeKey::Inverted(Arc::new(KeyColumn::new(column, layout)))
    }

    /// The columns that the key reads; none if it is hashed.
    pub fn columns(&self) -> Vec<usize> {
        match self {
            TreeKey::Computed(ComputedKey { index, .. }) => {
                index.key().iter().flat_map(|part| part.support()).collect()
            }
            TreeKey::Hashed | TreeKey::Columns(_) | TreeKey::Inverted(_) => {
                self.key_columns().iter().map(|of| of.column).collect()
            }
        }
    }

    /// The columns that are the key; none if it is hashed or computed.
    pub(super) fn key_columns(&self) -> &[KeyColumn] {
        match self {
            TreeKey::Hashed | TreeKey::Computed(_) => &[],
            TreeKey::Columns(columns) => columns,
            TreeKey::Inverted(column) => std::slice::from_ref(column),
        }
    }

    pub(crate) fn is_inverted(&self) -> bool {
        match self {
            TreeKey::Hashed | TreeKey::Columns(_) => false,
            TreeKey::Computed(key) => key.index.is_inverted(),
            TreeKey::Inverted(_) => true,
        }
    }

    pub fn is_computed(&self) -> bool {
        matches!(self, TreeKey::Computed(_))
    }

    /// Whether a row may have another number of entries than one.
    pub fn is_sparse(&self) -> bool {
        match self {
            TreeKey::Hashed | TreeKey::Columns(_) => false,
            TreeKey::Computed(_) | TreeKey::Inverted(_) => true,
        }
    }

    /// Whether a tree with this key can be read in place of one with the other key.
    pub fn starts_with(&self, other: &TreeKey) -> bool {
        match (self, other) {
            (TreeKey::Columns(all), TreeKey::Columns(first)) => all.starts_with(first),
            (TreeKey::Computed(_) | TreeKey::Inverted(_), _) => self == other,
            (TreeKey::Hashed | TreeKey::Columns(_), _) => false,
        }
    }

    /// The terms of a stored row, ascending. Only an inverted tree has some.
    pub(crate) fn terms<'a>(&self, row: RowRef<'_>, buffers: &'a mut KeyBuffers) -> &'a [Term] {
        match self {
            TreeKey::Inverted(column) => buffers.terms.of(column.value(row)),
            TreeKey::Computed(key) => match key.evaluate(row, &mut buffers.values) {
                KeyOutcome::Key => buffers.terms.of(buffers.values.as_row_ref().column(0)),
                KeyOutcome::FilteredOut => &[],
                // Every search then reads the row, and meets its error.
                KeyOutcome::Error => &[OVERSIZED],
            },
            TreeKey::Hashed | TreeKey::Columns(_) => &[],
        }
    }

    /// The key of a stored row's entry in a tree that is not inverted, if it has an entry.
    #[inline]
    pub(crate) fn entry_key<'a>(
        &self,
        row: RowRef<'_>,
        buffers: &'a mut KeyBuffers,
    ) -> Option<&'a [u8]> {
        let KeyBuffers { key, values, .. } = buffers;
        let TreeKey::Computed(computed) = self else {
            self.encode(row, key);
            return Some(key);
        };
        key.clear();
        match computed.evaluate(row, values) {
            KeyOutcome::Key => (values.as_row_ref().iter()).for_each(|v| sort_key::push(v, key)),
            KeyOutcome::FilteredOut => return None,
            KeyOutcome::Error => key.push(AFTER_ALL_VALUES),
        }
        Some(key)
    }

    /// Replaces `out` by the key of a stored row in a tree that is not [sparse](TreeKey::is_sparse).
    fn encode(&self, row: RowRef<'_>, out: &mut Vec<u8>) {
        out.clear();
        if matches!(self, TreeKey::Hashed) {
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
        }
        for column in self.key_columns() {
            let datum = column.value(row);
            match &column.trimmed {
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

    /// Calls `push` with each entry for an update of a stored row.
    #[inline]
    pub fn entries<E>(
        &self,
        (row, time, diff): (RowRef<'_>, Timestamp, Diff),
        buffers: &mut EntryBuffers,
        mut push: impl FnMut(Entry<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let value = self.value(row, &mut buffers.value);
        let mut push = |key: &[u8]| {
            push(Entry {
                key,
                value,
                time,
                diff,
            })
        };
        if self.key.is_inverted() {
            let mut terms = self.key.terms(row, &mut buffers.key).iter();
            return terms.try_for_each(|term| push(&term.to_be_bytes()));
        }
        (self.key.entry_key(row, &mut buffers.key)).map_or(Ok(()), push)
    }

    /// For an inverted tree: the keys of a stored row's entries, and their value.
    pub fn postings<'a>(
        &self,
        row: RowRef<'a>,
        buffers: &'a mut EntryBuffers,
    ) -> (&'a [Term], &'a [u8]) {
        (
            self.key.terms(row, &mut buffers.key),
            self.value(row, &mut buffers.value),
        )
    }

    /// The value of a stored row's entries.
    #[inline]
    pub fn value<'a>(&self, row: RowRef<'a>, buffer: &'a mut Vec<u8>) -> &'a [u8] {
        let Some(row_key) = &self.row_key else {
            return row.as_bytes();
        };
        row_key.encode(row, buffer);
        if self.key.is_inverted() {
            buffer.truncate(ROW_KEY_BYTES_MAX);
        }
        buffer
    }
}

/// Memory that [`Projection::entries`] uses again for each row.
#[derive(Default)]
pub(crate) struct EntryBuffers {
    key: KeyBuffers,
    value: Vec<u8>,
}

/// Memory for the key or the terms of one row after another.
#[derive(Default)]
pub(crate) struct KeyBuffers {
    key: Vec<u8>,
    values: RowPacker,
    terms: Terms,
}
