//! Key spaces: which columns of a row form a key, and the canonical bytes of the key.

use catalog::{Item, ItemKind, KeyConstraint, KeyConstraintKind, Origin, Table};
use repr::{Row, RowArena, RowPacker, RowRef, SqlType};

use super::Layout;
use super::tree_key::{KeyColumn, TreeKey, has_padding};

/// The columns of one PRIMARY KEY or UNIQUE constraint.
///
/// Two rows have the same key if and only if [`KeySpace::key`] returns the same row for both. A row
/// with a NULL in these columns has no key: it never conflicts and cannot be looked up. With NULLS
/// NOT DISTINCT every row has a key, unless a partial index leaves it out.
#[derive(Clone, Debug, PartialEq)]
pub struct KeySpace {
    columns: Vec<usize>,
    types: Vec<SqlType>,
    /// Whether the packed bytes of the columns are already canonical.
    plain: bool,
    has_labels: bool,
    /// By column, the value in stored rows that do not have it.
    added: Vec<Option<Row>>,
    /// In so many leading columns, NULL is a value like any other: NULLS NOT DISTINCT.
    nullable: usize,
    tree_key: TreeKey,
}

impl KeySpace {
    /// The key spaces of a table, in the order of its constraints. `None` if a constraint names a
    /// column that does not exist.
    pub fn of_table(table: &Table) -> Option<Vec<KeySpace>> {
        let keys = table.keys.iter();
        keys.map(|key| KeySpace::of_key(table, key)).collect()
    }

    /// The key spaces of an item's shard. `None` if a key names a column that does not exist.
    pub fn of_item(item: &Item) -> Option<Vec<KeySpace>> {
        if let ItemKind::Table(table) = &item.kind {
            return KeySpace::of_table(table);
        }
        match item.origin() {
            Some(Origin::Webhook(webhook)) if webhook.deduplicate_by.is_some() => {
                let first = item.columns()?.len().checked_sub(2)?;
                Some(vec![KeySpace {
                    columns: vec![first, first + 1],
                    types: vec![SqlType::Text, SqlType::Int32],
                    plain: true,
                    has_labels: false,
                    added: vec![],
                    nullable: 0,
                    tree_key: TreeKey::ordered_by(&[first, first + 1], &Layout::default()),
                }])
            }
            Some(_) | None => Some(vec![]),
        }
    }

    /// The key space of one constraint. `None` if it names a column that does not exist.
    pub fn of_key(table: &Table, key: &KeyConstraint) -> Option<KeySpace> {
        let column = |c: &usize| table.columns.get(*c).map(|column| column.ty.clone());
        let types = key.columns.iter().map(column).collect::<Option<Vec<_>>>()?;
        Some(KeySpace {
            columns: key.columns.clone(),
            tree_key: tree_key(&key.columns, &types, &Layout::default()),
            plain: !types.iter().any(SqlType::needs_key_canonical),
            has_labels: types.iter().any(|ty| !ty.enums().is_empty()),
            types,
            added: vec![],
            nullable: if key.kind.nulls_are_equal() {
                let marks = usize::from(key.kind == KeyConstraintKind::PartialIndexNulls);
                key.columns.len().saturating_sub(marks)
            } else {
                0
            },
        })
    }

    /// The same key for rows that are stored like this.
    pub fn stored_as(mut self, layout: &Layout) -> KeySpace {
        self.tree_key = tree_key(&self.columns, &self.types, layout);
        let columns = self.columns.iter();
        self.added = columns.map(|c| layout.value(*c).cloned()).collect();
        if self.added.iter().all(Option::is_none) {
            self.added = vec![];
        }
        self
    }

    /// Whether keys contain enum labels. Those of the tree do not, so after RENAME VALUE one key of
    /// the tree stands for several keys here.
    pub(crate) fn has_labels(&self) -> bool {
        self.has_labels
    }

    /// Apart from labels, rows that have keys here have equal ones exactly if they have in the tree.
    pub fn tree_key(&self) -> &TreeKey {
        &self.tree_key
    }

    /// False if a NULL keeps these values from being a key.
    pub(crate) fn is_key(&self, values: RowRef<'_>) -> bool {
        !values
            .iter()
            .skip(self.nullable)
            .any(|value| value.is_null())
    }

    /// The canonical key of a row; `None` if a column is NULL.
    pub fn key(&self, row: RowRef<'_>) -> Option<Row> {
        let mut packer = RowPacker::new();
        self.pack_key(row, &mut packer).then(|| packer.finish_row())
    }

    /// Appends the canonical key of a row to `out`. Returns false if a column is NULL; `out` may
    /// then end with a part of the key.
    ///
    /// # Panics If the row lacks a column that the table always had: rows are checked before they
    /// are stored.
    pub(crate) fn pack_key(&self, row: RowRef<'_>, out: &mut RowPacker) -> bool {
        self.all_columns(row, |packed, ty| {
            if self.plain {
                out.push_packed(packed);
            } else {
                out.push(packed.column(0).key_canonical(ty, &RowArena::new()));
            }
            true
        })
    }

    /// Whether this is the canonical key of the row.
    pub(crate) fn is_key_of(&self, key: RowRef<'_>, row: RowRef<'_>) -> bool {
        if !self.plain {
            return self.key(row).is_some_and(|own| own.as_ref() == key);
        }
        let mut wanted = key.iter();
        self.all_columns(row, |packed, _| wanted.take_packed(1) == packed) && wanted.is_done()
    }

    /// Whether the row has a key, and `accept` returns true for each of its columns.
    #[inline]
    fn all_columns(
        &self,
        row: RowRef<'_>,
        mut accept: impl FnMut(RowRef<'_>, &SqlType) -> bool,
    ) -> bool {
        let mut datums = row.iter();
        let mut at = 0;
        for (i, (column, ty)) in self.columns.iter().zip(&self.types).enumerate() {
            if *column < at {
                datums = row.iter();
                at = 0;
            }
            datums.skip_n(column - at);
            at = column + 1;
            let packed = if datums.is_done() {
                self.added.get(i).and_then(Option::as_ref)
            } else {
                None
            };
            let packed = packed.map_or_else(|| datums.take_packed(1), Row::as_ref);
            assert!(!packed.is_empty(), "the row has the table's columns");
            if packed.starts_with_null() && i >= self.nullable || !accept(packed, ty) {
                return false;
            }
        }
        true
    }
}

fn tree_key(columns: &[usize], types: &[SqlType], layout: &Layout) -> TreeKey {
    let of = |(&column, ty): (&usize, &SqlType)| KeyColumn {
        column,
        missing: layout.value(column).cloned(),
        trimmed: has_padding(ty).then(|| ty.clone()),
    };
    TreeKey::Columns(columns.iter().zip(types).map(of).collect())
}

/// The keys of many rows in one key space, in one allocation.
#[derive(Default)]
pub struct KeyList {
    packer: RowPacker,
    /// For each row, the end of its key and the key's hash; `None` if it has no key.
    keys: Vec<Option<(usize, u64)>>,
    starts: Vec<usize>,
}

impl KeyList {
    pub fn of<'a>(space: &KeySpace, rows: impl Iterator<Item = RowRef<'a>>) -> KeyList {
        let mut list = KeyList::default();
        list.keys.reserve(rows.size_hint().0);
        list.starts.reserve(rows.size_hint().0);
        rows.for_each(|row| list.push(space, row));
        list
    }

    fn push(&mut self, space: &KeySpace, row: RowRef<'_>) {
        let start = self.packer.byte_len();
        self.starts.push(start);
        let whole = space.pack_key(row, &mut self.packer);
        let bytes = &self.packer.as_bytes()[start..];
        self.keys
            .push(whole.then(|| (self.packer.byte_len(), hash_key(bytes))));
    }

    pub fn bytes(&self, index: usize) -> Option<&[u8]> {
        self.keys[index].map(|(end, _)| &self.packer.as_bytes()[self.starts[index]..end])
    }

    pub fn hash(&self, index: usize) -> Option<u64> {
        self.keys[index].map(|(_, hash)| hash)
    }

    /// The key as a row.
    pub fn row(&self, index: usize) -> Option<RowRef<'_>> {
        // SAFETY: the bytes are complete datums written by a packer.
        self.bytes(index)
            .map(|bytes| unsafe { RowRef::from_bytes_unchecked(bytes) })
    }

    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    pub fn len(&self) -> usize {
        self.keys.len()
    }
}

/// The hash that key indexes use. No outcome depends on it.
pub(crate) fn hash_key(bytes: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(bytes)
}
