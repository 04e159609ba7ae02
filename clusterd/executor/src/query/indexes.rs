//! The indexes of a query's relations, in the executor's terms.

use batch_executor::{Index, IndexKind};
use catalog::Catalog;
use optimizer::optimize::{Arrangement, QueryInput};
use repr::GlobalId;
use table_engine::table::TableIndex;

/// The place of the entries of an index.
pub(super) enum IndexSource<'p> {
    Table {
        /// The constraint or the index.
        id: GlobalId,
        index: TableIndex,
        /// The key space of a constraint whose whole keys can be looked up without an order.
        space: Option<usize>,
    },
    Arrangement(&'p Arrangement),
}

/// The indexes of one relation; both lists have the same positions.
#[derive(Default)]
pub(super) struct RelationIndexes<'p> {
    indexes: Vec<Index>,
    sources: Vec<IndexSource<'p>>,
}

impl<'p> RelationIndexes<'p> {
    /// A table is read on this node, so it does not matter which CLUSTER its indexes are in.
    pub fn new(id: GlobalId, input: &'p QueryInput, catalog: &Catalog) -> RelationIndexes<'p> {
        let mut all = RelationIndexes::default();
        let constraints = catalog
            .item(id)
            .map_or(&[][..], |item| catalog::item::keys_of(item));
        let planned = input.stored.iter().flat_map(|stored| {
            let keys = stored.keys.iter();
            keys.map(|key| (key, &stored.types))
        });
        for (space, (constraint, (key, types))) in constraints.iter().zip(planned).enumerate() {
            let index = Index {
                key: key.parts.clone(),
                filter: key.conditions.clone().unwrap_or_default(),
                is_sparse: false,
                kind: match constraint.kind.is_deferrable() {
                    true => IndexKind::Ordered,
                    false => IndexKind::Unique,
                },
            };
            // Keys of other types are looked up in another form than a query has them.
            let is_exact = |c: &usize| !types[*c].ty.without_typmod().needs_key_canonical();
            let source = IndexSource::Table {
                id: constraint.id,
                index: TableIndex::ordered_by(&constraint.columns),
                space: constraint.columns.iter().all(is_exact).then_some(space),
            };
            all.push(index, source);
        }
        for planned in &input.table_indexes {
            for index in TableIndex::all_of(catalog, planned.id) {
                let described = describe(&index);
                let (id, space) = (planned.id, None);
                all.push(described, IndexSource::Table { id, index, space });
            }
        }
        for arrangement in &input.arrangements {
            for index in Index::of_arrangement(&arrangement.key) {
                all.push(index, IndexSource::Arrangement(arrangement));
            }
        }
        all
    }

    fn push(&mut self, index: Index, source: IndexSource<'p>) {
        self.indexes.push(index);
        self.sources.push(source);
    }

    pub fn indexes(&self) -> &[Index] {
        &self.indexes
    }

    pub fn source(&self, index: usize) -> &IndexSource<'p> {
        &self.sources[index]
    }

    /// The name of the index or the constraint; `None` for a view's own arrangement.
    pub fn name<'c>(&self, of: GlobalId, index: usize, catalog: &'c Catalog) -> Option<&'c str> {
        let id = match self.source(index) {
            IndexSource::Table { id, .. } if *id == of => return Some("the index of its TTL"),
            IndexSource::Table { id, .. } => *id,
            IndexSource::Arrangement(arrangement) => arrangement.export,
        };
        let constraints = catalog
            .item(of)
            .map_or(&[][..], |item| catalog::item::keys_of(item));
        match constraints.iter().find(|key| key.id == id) {
            Some(constraint) => Some(&constraint.name),
            None => Some(&catalog.item(id).filter(|_| id != of)?.name),
        }
    }
}

pub(super) fn describe(index: &TableIndex) -> Index {
    match index {
        TableIndex::Ordered { columns } => Index::of_columns(columns, IndexKind::Ordered),
        TableIndex::Inverted { column } => Index::of_columns(&[*column], IndexKind::Inverted),
        TableIndex::Computed(computed) => Index {
            key: computed.key().to_vec(),
            filter: computed.filter().to_vec(),
            is_sparse: true,
            kind: match computed.is_inverted() {
                true => IndexKind::Inverted,
                false => IndexKind::Ordered,
            },
        },
    }
}
