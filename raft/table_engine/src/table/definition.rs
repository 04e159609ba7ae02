//! What the table engine keeps for an index of the catalog.

use catalog::predicate::Predicate;
use catalog::{Catalog, ItemKind};
use repr::{GlobalId, Level, SqlType};

use crate::shard::{Layout, TreeKey};

/// From this feature level on, trees can be partial or inverted.
pub const SPARSE_TREES_LEVEL: Level = Level(3);

/// A way to find the rows of a table.
#[derive(Clone, Debug, PartialEq)]
pub enum TableIndex {
    /// The rows that pass the filter, in SQL's order of at least one column. The filter of a partial
    /// index may pass more rows than its WHERE clause.
    Ordered {
        columns: Vec<usize>,
        filter: Option<Predicate>,
    },
    /// The rows by the parts of an array or a `jsonb` value; see [`super::Search`].
    Inverted { column: usize },
}

impl TableIndex {
    /// The first of [`TableIndex::all_of`].
    pub fn of(catalog: &Catalog, index: GlobalId) -> Option<TableIndex> {
        TableIndex::all_of(catalog, index).into_iter().next()
    }

    /// Everything that serves an index. That is nothing if the index is not on a table or starts
    /// with an expression. Only a GIN index has several: one for each array or `jsonb` column, and
    /// then the order of the columns before the first of these.
    pub fn all_of(catalog: &Catalog, id: GlobalId) -> Vec<TableIndex> {
        let Some(ItemKind::Index(index)) = catalog.item(id).map(|item| &item.kind) else {
            return vec![];
        };
        let Some(ItemKind::Table(table)) = catalog.item(index.on).map(|item| &item.kind) else {
            return vec![];
        };
        let is_gin = catalog.level >= SPARSE_TREES_LEVEL && catalog.rules.is_gin(index.on, id);
        let is_inverted = |column: &usize| {
            let ty = table.columns.get(*column).map(|column| &column.ty);
            is_gin && matches!(ty, Some(SqlType::Jsonb | SqlType::Array(_)))
        };
        let keys = index.keys.iter().map(|key| key.column);
        let inverted = keys.clone().flatten().filter(is_inverted);
        let mut all = Vec::from_iter(inverted.map(|column| TableIndex::Inverted { column }));
        let columns = Vec::from_iter(keys.map_while(|key| key.filter(|key| !is_inverted(key))));
        if !columns.is_empty() {
            let filter = catalog.rules.filter_of(index.on, id).cloned();
            all.push(TableIndex::Ordered { columns, filter });
        }
        all
    }

    /// All rows in the order of these columns.
    pub fn ordered_by(columns: &[usize]) -> TableIndex {
        TableIndex::Ordered {
            columns: columns.to_vec(),
            filter: None,
        }
    }

    /// The key of the index's tree in a table with this layout.
    pub fn tree_key(&self, layout: &Layout) -> TreeKey {
        match self {
            TableIndex::Ordered { columns, filter } => match filter {
                None => TreeKey::ordered_by(columns, layout),
                Some(filter) => TreeKey::partial(columns, filter, layout),
            },
            TableIndex::Inverted { column } => TreeKey::inverted(*column, layout),
        }
    }
}
