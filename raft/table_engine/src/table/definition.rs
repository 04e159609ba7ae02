//! What the table engine keeps for an index of the catalog.

use std::sync::Arc;

use catalog::{Catalog, ItemKind};
use plan::ComputedIndex;
use repr::GlobalId;

use crate::shard::{Layout, TreeKey};

/// A way to find the rows of a table.
#[derive(Clone, Debug, PartialEq)]
pub enum TableIndex {
    /// All rows, in SQL's order of at least one column.
    Ordered { columns: Vec<usize> },
    /// The rows by the parts of a value; see [`super::Search`].
    Inverted { column: usize },
    /// One of these with expressions in place of columns, or for a part of the rows.
    Computed(Arc<ComputedIndex>),
}

impl TableIndex {
    /// The first of [`TableIndex::all_of`].
    pub fn of(catalog: &Catalog, index: GlobalId) -> Option<TableIndex> {
        TableIndex::all_of(catalog, index).into_iter().next()
    }

    /// Everything that serves an index. That is nothing if the index is not on a table. An index
    /// with inverted keys has one for each of these, and then the order of the parts before the first. Keys
    /// with a collation add further orders. Without planned expressions, only the index's plain columns count.
    pub fn all_of(catalog: &Catalog, id: GlobalId) -> Vec<TableIndex> {
        if let Some(ttl) = catalog.rules.ttl_of(id)
            && let Some(table) = catalog.item(id)
        {
            return vec![TableIndex::Ordered {
                columns: ttl.order(table),
            }];
        }
        let Some(ItemKind::Index(index)) = catalog.item(id).map(|item| &item.kind) else {
            return vec![];
        };
        let Some(ItemKind::Table(table)) = catalog.item(index.on).map(|item| &item.kind) else {
            return vec![];
        };
        let computed = catalog.rules.computed_of(index.on, id).cloned();
        let computed = Vec::from_iter(computed.map(TableIndex::Computed));
        if !computed.is_empty() && !catalog.is_plain_index(id, index) {
            return computed;
        }
        let is_inverted = |&(place, column): &(usize, usize)| {
            (table.columns.get(column))
                .is_some_and(|column| catalog.is_inverted(index.on, id, (place, &column.ty)))
        };
        let keys = index
            .keys
            .iter()
            .enumerate()
            .map(|(place, key)| Some((place, key.column?)));
        let inverted = keys.clone().flatten().filter(is_inverted);
        let mut all = Vec::from_iter(inverted.map(|(_, column)| TableIndex::Inverted { column }));
        let columns =
            Vec::from_iter(keys.map_while(|key| Some(key.filter(|key| !is_inverted(key))?.1)));
        if !columns.is_empty() {
            all.push(TableIndex::Ordered { columns });
        }
        all.extend(computed);
        all
    }

    /// All rows in the order of these columns.
    pub fn ordered_by(columns: &[usize]) -> TableIndex {
        TableIndex::Ordered {
            columns: columns.to_vec(),
        }
    }

    /// The columns by which the rows are sorted before any expression; none in an inverted index.
    pub fn leading_columns(&self) -> Vec<usize> {
        match self {
            TableIndex::Ordered { columns } => columns.clone(),
            TableIndex::Computed(index) if !index.is_inverted() => index.leading_columns(),
            TableIndex::Computed(_) | TableIndex::Inverted { .. } => vec![],
        }
    }

    /// The key of the index's tree in a table with this layout.
    pub fn tree_key(&self, layout: &Layout) -> TreeKey {
        match self {
            TableIndex::Ordered { columns } => TreeKey::ordered_by(columns, layout),
            TableIndex::Computed(index) => TreeKey::computed(index, layout),
            TableIndex::Inverted { column } => TreeKey::inverted(*column, layout),
        }
    }
}
