//! The keys and ranges of indexes that a query has visited.
//!
//! The conditions of a plan do not tell which rows a join looks up, or where `ORDER BY .. LIMIT`
//! stops. But if a table was read only through indexes, the same run on any other state with the
//! same rows in these places gives the same answer.

use batch_executor::KeyBounds;
use catalog::predicate::{Comparison, Operator, Predicate};
use repr::{Datum, Row, RowRef, ShardId};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

/// After more visits, only the conditions of the query describe its rows.
const VISITS_MAX: usize = 500;

/// The visits of some tables. A table is removed when it is read in any other way.
pub(super) struct IndexReads {
    tables: Mutex<BTreeMap<ShardId, Vec<Predicate>>>,
    are_coarse: AtomicBool,
}

impl IndexReads {
    pub fn of(tables: impl Iterator<Item = ShardId>) -> Option<IndexReads> {
        let tables: BTreeMap<_, _> = tables.map(|shard| (shard, vec![])).collect();
        (!tables.is_empty()).then(|| IndexReads {
            tables: Mutex::new(tables),
            are_coarse: AtomicBool::new(false),
        })
    }

    pub fn note_scan(&self, shard: ShardId) {
        self.note(shard, Vec::new);
    }

    /// Notes a visit of keys that no predicate describes. It counts as a scan.
    pub fn note_coarse(&self, shard: ShardId) {
        self.are_coarse.store(true, Ordering::Relaxed);
        self.note_scan(shard);
    }

    pub fn are_coarse(&self) -> bool {
        self.are_coarse.load(Ordering::Relaxed)
    }

    /// The query has failed or goes on later, so its visits say nothing about any table.
    pub fn note_unfinished(&self) {
        self.tables
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clear();
    }

    pub fn note_key(&self, shard: ShardId, columns: &[usize], key: RowRef<'_>) {
        let equal = |(column, value): (&usize, _)| vec![compare(*column, Operator::Equal, value)];
        self.note(shard, || {
            columns.iter().zip(key.iter()).map(equal).collect()
        });
    }

    /// Notes a span by the leading columns in which its ends are equal, and by the next column. Its
    /// ends count as included, and NULL sorts last. `stopped_at` is the key at which the read has
    /// stopped early, with whether it went backwards.
    pub fn note_span(
        &self,
        shard: ShardId,
        columns: &[usize],
        (from, to): &KeyBounds<'_>,
        stopped_at: Option<(&[Datum<'_>], bool)>,
    ) {
        let (from, to) = match stopped_at {
            Some((key, true)) => (key, values(to)),
            Some((key, false)) => (values(from), key),
            None => (values(from), values(to)),
        };
        let ends = columns.iter().zip(from.iter().zip(to));
        let equal = ends.take_while(|(_, (from, to))| from == to);
        let mut clauses = Vec::from_iter(
            equal.map(|(column, (value, _))| vec![compare(*column, Operator::Equal, *value)]),
        );
        let at = clauses.len();
        if let Some(column) = columns.get(at) {
            clauses.extend(between(*column, from.get(at).copied(), to.get(at).copied()));
        }
        self.note(shard, || clauses);
    }

    fn note(&self, shard: ShardId, clauses: impl FnOnce() -> Vec<Vec<Comparison>>) {
        let mut tables = self.tables.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(visits) = tables.get_mut(&shard) else {
            return;
        };
        let clauses = clauses();
        if clauses.is_empty() || visits.len() == VISITS_MAX {
            tables.remove(&shard);
        } else {
            visits.push(Predicate { clauses });
        }
    }

    /// The tables that were read through indexes, and only so.
    pub fn finish(self) -> impl Iterator<Item = (ShardId, Vec<Predicate>)> {
        let tables = self
            .tables
            .into_inner()
            .unwrap_or_else(PoisonError::into_inner);
        let visited = tables.into_iter().filter(|(_, visits)| !visits.is_empty());
        visited.map(|(shard, visits)| (shard, merged(visits)))
    }
}

/// Makes one predicate of those with a single clause, so that the query's conditions are not repeated
/// for each of them.
fn merged(mut visits: Vec<Predicate>) -> Vec<Predicate> {
    let single = visits.extract_if(.., |visit| visit.clauses.len() == 1);
    let any = BTreeSet::from_iter(single.flat_map(|visit| visit.clauses).flatten());
    if !any.is_empty() {
        let clauses = vec![Vec::from_iter(any)];
        visits.push(Predicate { clauses });
    }
    visits
}

fn between(
    column: usize,
    from: Option<Datum<'_>>,
    to: Option<Datum<'_>>,
) -> impl Iterator<Item = Vec<Comparison>> + use<> {
    let from = from.map(|from| {
        vec![
            compare(column, Operator::GreaterOrEqual, from),
            compare(column, Operator::Equal, Datum::Null),
        ]
    });
    let to = to.filter(|to| !to.is_null());
    let to = to.map(|to| vec![compare(column, Operator::LessOrEqual, to)]);
    from.into_iter().chain(to)
}

fn compare(column: usize, operator: Operator, value: Datum<'_>) -> Comparison {
    Comparison {
        column,
        operator,
        value: Row::pack_slice(&[value]),
    }
}

fn values<'k, 'a>(bound: &Bound<&'k [Datum<'a>]>) -> &'k [Datum<'a>] {
    match bound {
        Bound::Included(key) | Bound::Excluded(key) => key,
        Bound::Unbounded => &[],
    }
}
