//! Rows of system relations that follow from the catalog alone. They are computed once for each
//! version of the catalog, and queries find them by OID or name.

use batch_executor::{Index, IndexKind, Next, OpenIndex, RowSink, Span};
use catalog::Catalog;
use planner::builtin;
use repr::{Datum, Diff, GlobalId, Row, RowRef, SqlError, SqlType};
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::{Bound, Range};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

type Rows = Vec<(Row, Diff)>;

/// More relations are not kept. Sessions with temporary objects see relations of their own.
const KEPT_RELATIONS: usize = 64;

/// Identifies the rows of a relation for sessions with one database and search path.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RelationKey {
    pub id: GlobalId,
    pub database: String,
    pub search_path: Vec<String>,
    /// A role that may not see everything.
    pub reader: Option<String>,
    /// See [`system_catalog::size::row_counts`].
    pub row_counts: Vec<u64>,
    /// As in [`system_catalog::BuiltinCtx`].
    pub lists_materialized: bool,
}

/// The relations of the latest catalog that a query has read.
#[derive(Debug, Default)]
pub struct ReusedRelations(Mutex<Version>);

#[derive(Debug, Default)]
struct Version {
    catalog: Arc<Catalog>,
    relations: BTreeMap<RelationKey, Arc<SystemRelation>>,
}

impl ReusedRelations {
    /// The relation, with rows from `compute` unless they are known.
    pub fn get(
        &self,
        catalog: &Arc<Catalog>,
        seen: RelationKey,
        compute: impl FnOnce() -> Rows,
    ) -> Arc<SystemRelation> {
        let lock = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        {
            let version = lock();
            if Arc::ptr_eq(&version.catalog, catalog)
                && let Some(found) = version.relations.get(&seen)
            {
                return Arc::clone(found);
            }
        }
        let relation = Arc::new(SystemRelation::new(Arc::new(compute())));
        let mut version = lock();
        if !Arc::ptr_eq(&version.catalog, catalog) {
            *version = Version {
                catalog: Arc::clone(catalog),
                relations: BTreeMap::new(),
            };
        }
        let is_outdated = |old: &RelationKey| {
            (old.id, &old.database) == (seen.id, &seen.database)
                && old.row_counts != seen.row_counts
        };
        version.relations.retain(|old, _| !is_outdated(old));
        if version.relations.len() >= KEPT_RELATIONS {
            version.relations.clear();
        }
        version.relations.insert(seen, Arc::clone(&relation));
        relation
    }
}

/// The rows of a system relation.
#[derive(Debug)]
pub struct SystemRelation {
    pub rows: Arc<Rows>,
    /// For each column that queries have asked for, the numbers of the rows in its order.
    orders: Box<[OnceLock<Box<[u32]>>]>,
}

impl SystemRelation {
    pub fn new(rows: Arc<Rows>) -> SystemRelation {
        let columns = rows.first().map_or(0, |(row, _)| row.arity());
        SystemRelation {
            rows,
            orders: (0..columns).map(|_| OnceLock::new()).collect(),
        }
    }

    fn order(&self, column: usize) -> &[u32] {
        // Without rows there are no columns.
        let Some(order) = self.orders.get(column) else {
            return &[];
        };
        order.get_or_init(|| {
            let values = self.rows.iter().map(|(row, _)| value(row, column));
            let mut sorted: Vec<(Datum<'_>, u32)> = values.zip(0..).collect();
            sorted.sort_unstable();
            sorted.into_iter().map(|(_, row)| row).collect()
        })
    }
}

fn value(row: &Row, column: usize) -> Datum<'_> {
    let mut values = row.as_ref().iter();
    values.skip_n(column);
    values.next().unwrap_or(Datum::Null)
}

/// The columns by which the rows of a system relation can be found.
pub fn indexes(id: GlobalId) -> Vec<Index> {
    let Some(relation) = builtin::by_id(id).filter(|_| system_catalog::is_cached_per_catalog(id))
    else {
        return vec![];
    };
    let types = relation.desc.types.iter().enumerate();
    let columns = types.filter(|(_, column)| matches!(column.ty, SqlType::Oid | SqlType::Name));
    let index = |(column, _)| match relation.desc.keys.contains(&vec![column]) {
        true => Index::of_columns(&[column], IndexKind::Unique),
        false => Index::of_columns(&[column], IndexKind::Ordered),
    };
    columns.map(index).collect()
}

/// The rows of a system relation in the order of one column.
pub struct SystemIndex {
    pub relation: Arc<SystemRelation>,
    pub column: usize,
}

impl SystemIndex {
    fn order(&self) -> &[u32] {
        self.relation.order(self.column)
    }

    /// The first place whose value is not less than this one or, with `greater`, is greater.
    fn first(&self, key: Datum<'_>, greater: bool) -> usize {
        let is_before = |row: &u32| {
            let (row, _) = &self.relation.rows[*row as usize];
            match value(row, self.column).cmp(&key) {
                Ordering::Less => true,
                Ordering::Equal => greater,
                Ordering::Greater => false,
            }
        };
        self.order().partition_point(is_before)
    }

    fn places(&self, span: &Span) -> Range<usize> {
        span.with_bounds(|(from, to)| {
            let first = match from {
                Bound::Included(key) => self.first(key[0], false),
                Bound::Excluded(key) => self.first(key[0], true),
                Bound::Unbounded => 0,
            };
            let last = match to {
                Bound::Included(key) => self.first(key[0], true),
                Bound::Excluded(key) => self.first(key[0], false),
                Bound::Unbounded => self.order().len(),
            };
            first..last.max(first)
        })
    }

    fn show<'a>(
        &self,
        rows: impl Iterator<Item = &'a u32>,
        see: RowSink<'_>,
    ) -> Result<Next, SqlError> {
        for row in rows {
            let (row, diff) = &self.relation.rows[*row as usize];
            if see(row.as_ref(), *diff)? == Next::Enough {
                return Ok(Next::Enough);
            }
        }
        Ok(Next::More)
    }
}

impl OpenIndex for SystemIndex {
    fn find(&self, key: RowRef<'_>, see: RowSink<'_>) -> Result<Next, SqlError> {
        let key = key.column(0);
        let places = self.first(key, false)..self.first(key, true);
        self.show(self.order()[places].iter(), see)
    }

    fn count(&self, span: &Span) -> Result<u64, SqlError> {
        Ok(self.places(span).len() as u64)
    }

    fn scan(&self, span: &Span, backwards: bool, see: RowSink<'_>) -> Result<Next, SqlError> {
        let rows = self.order()[self.places(span)].iter();
        if backwards {
            self.show(rows.rev(), see)
        } else {
            self.show(rows, see)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn relation(values: &[(u32, &str)]) -> SystemRelation {
        let row = |(oid, name): &(u32, &str)| {
            let datums = [Datum::Oid(*oid), Datum::String(name)];
            (Row::pack_slice(&datums), 1)
        };
        SystemRelation::new(Arc::new(values.iter().map(row).collect()))
    }

    #[test]
    fn rows_are_found_by_any_column() {
        let relation = Arc::new(relation(&[(7, "b"), (3, "a"), (7, "c"), (9, "a")]));
        let found = |column, key: Datum<'_>| {
            let mut rows = 0;
            let relation = Arc::clone(&relation);
            let index = SystemIndex { relation, column };
            let row = Row::pack_slice(&[key]);
            let mut see = |_: RowRef<'_>, _| {
                rows += 1;
                Ok(Next::More)
            };
            assert_eq!(index.find(row.as_ref(), &mut see), Ok(Next::More));
            assert_eq!(index.count(&Span::equal(row)), Ok(rows));
            rows
        };
        assert_eq!(found(0, Datum::Oid(7)), 2);
        assert_eq!(found(0, Datum::Oid(8)), 0);
        assert_eq!(found(1, Datum::String("a")), 2);
    }

    #[test]
    fn rows_are_computed_once_for_each_catalog() {
        let reused = ReusedRelations::default();
        let seen = |database: &str| RelationKey {
            reader: None,
            lists_materialized: false,
            row_counts: vec![],
            id: GlobalId(1259),
            database: database.to_owned(),
            search_path: vec![],
        };
        let (first, second) = (Arc::new(Catalog::default()), Arc::new(Catalog::default()));
        let mut computed = 0;
        for (catalog, database) in [
            (&first, "a"),
            (&first, "a"),
            (&first, "b"),
            (&second, "a"),
            (&second, "a"),
        ] {
            reused.get(catalog, seen(database), || {
                computed += 1;
                vec![]
            });
        }
        assert_eq!(computed, 3);
    }
}
