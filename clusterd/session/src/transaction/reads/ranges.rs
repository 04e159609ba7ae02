//! The reads of one table that are described by predicates, within a bounded size.

use catalog::predicate::{Predicate, RowSelection};
use optimizer::optimize::UsedColumns;
use repr::{ShardId, Timestamp};
use state::command::Check;
use std::collections::{BTreeMap, BTreeSet};

/// Predicates with more comparisons in total are replaced by what they have in common.
const COMPARISONS_MAX: usize = 2_000;
/// A longer clause is left out of that replacement, so that further predicates fit beside it.
const COMMON_CLAUSE_MAX: usize = 100;
/// Reads of further sets of columns count as reads of all columns.
const COLUMN_SETS_MAX: usize = 8;
/// A comparison with a larger value is left out: it would be written to the log.
const VALUE_BYTES_MAX: usize = 256;

#[derive(Clone, Debug, Default)]
pub(super) struct Ranges {
    by_columns: BTreeMap<UsedColumns, Predicates>,
}

/// The rows that satisfy any of some predicates.
#[derive(Clone, Debug, Default)]
struct Predicates {
    all: BTreeSet<Predicate>,
    comparisons: usize,
}

impl Ranges {
    pub fn add(&mut self, mut predicate: Predicate, mut columns: UsedColumns) {
        predicate
            .clauses
            .retain(|clause| clause.iter().all(|c| c.value.byte_len() <= VALUE_BYTES_MAX));
        columns.add(predicate.comparisons().map(|comparison| comparison.column));
        if self.by_columns.len() >= COLUMN_SETS_MAX && !self.by_columns.contains_key(&columns) {
            columns = UsedColumns::All;
        }
        self.by_columns.entry(columns).or_default().add(predicate);
    }

    /// Whether all columns of all rows were read.
    pub fn is_whole_table(&self) -> bool {
        (self.by_columns.get(&UsedColumns::All)).is_some_and(Predicates::match_all)
    }

    pub fn into_reads(self) -> impl Iterator<Item = (Predicate, UsedColumns)> {
        self.by_columns.into_iter().flat_map(|(columns, of)| {
            (of.all.into_iter()).map(move |predicate| (predicate, columns.clone()))
        })
    }

    /// The reads of the rows that also satisfy one of `visited`.
    pub fn within(self, visited: &[Predicate]) -> Ranges {
        let visited_size: usize = visited.iter().map(|p| p.comparisons().count()).sum();
        let mut within = Ranges::default();
        for (columns, own) in self.by_columns {
            let product = own.comparisons * visited.len() + visited_size * own.all.len();
            // Either side alone covers the rows. The longer one probably lists keys.
            let predicates = if product <= COMPARISONS_MAX {
                let both = |own| visited.iter().map(move |visit| visit.and(own));
                own.all.iter().flat_map(both).collect()
            } else if visited_size > own.comparisons {
                visited.to_vec()
            } else {
                Vec::from_iter(own.all)
            };
            for predicate in predicates {
                within.add(predicate, columns.clone());
            }
        }
        within
    }

    pub fn checks(&self, shard: ShardId, since: Timestamp) -> impl Iterator<Item = Check> {
        self.by_columns.iter().map(move |(columns, of)| {
            let predicates = of.all.iter().cloned().collect();
            match columns {
                UsedColumns::All => Check::RowsUnchanged {
                    shard,
                    predicates,
                    since,
                },
                UsedColumns::Only(columns) => Check::ColumnsUnchanged {
                    shard,
                    rows: RowSelection::Matching(predicates),
                    columns: columns.to_vec(),
                    since,
                },
            }
        })
    }
}

impl Predicates {
    /// The predicate without clauses sorts first.
    fn match_all(&self) -> bool {
        self.all
            .first()
            .is_some_and(|first| first.clauses.is_empty())
    }

    fn add(&mut self, predicate: Predicate) {
        if self.match_all() {
            return;
        }
        let comparisons = predicate.comparisons().count();
        if self.all.insert(predicate) {
            self.comparisons += comparisons;
        }
        if self.comparisons > COMPARISONS_MAX || self.match_all() {
            self.keep_common_clauses();
        }
    }

    /// Thousands of lookups within one tenant become a read of that tenant.
    fn keep_common_clauses(&mut self) {
        let mut common = self.all.pop_first().unwrap_or_default();
        common.clauses.retain(|clause| {
            clause.len() <= COMMON_CLAUSE_MAX && self.all.iter().all(|p| p.implies(clause))
        });
        self.comparisons = common.comparisons().count();
        self.all = BTreeSet::from([common]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::predicate::{Comparison, Operator};
    use repr::{Datum, Row};

    fn equal(values: &[i32]) -> Predicate {
        let clause = |(column, value): (usize, &i32)| {
            vec![Comparison {
                column,
                operator: Operator::Equal,
                value: Row::pack_slice(&[Datum::Int32(*value)]),
            }]
        };
        Predicate {
            clauses: values.iter().enumerate().map(clause).collect(),
        }
    }

    #[test]
    fn very_many_ranges_keep_their_common_condition_in_bounded_memory() {
        let mut ranges = Ranges::default();
        for id in 0..50_000 {
            ranges.add(equal(&[7, id]), UsedColumns::All);
        }
        let reads = Vec::from_iter(ranges.into_reads().map(|(predicate, _)| predicate));
        let covers = |row: [i32; 2]| reads.iter().any(|p| p.matches(|c| Datum::Int32(row[c])));
        assert!(reads.len() <= COMPARISONS_MAX);
        assert!((0..50_000).step_by(499).all(|id| covers([7, id])));
        assert!(!covers([8, 1]));
    }

    #[test]
    fn further_sets_of_columns_count_as_all_columns() {
        let mut ranges = Ranges::default();
        for column in 0..=COLUMN_SETS_MAX {
            assert!(!ranges.is_whole_table());
            ranges.add(Predicate::default(), UsedColumns::Only([column].into()));
        }
        assert!(ranges.is_whole_table());
    }
}
